// Package keyhistory checks that the responses of a cache or counter topic are linearizable and consistent with
// the log.
package keyhistory

import (
	"fmt"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/counter"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Change is a write that a client sent.
type Change struct {
	ID   uint64
	Key  string
	Sent quorum.Instant
	// Remove, TTL and Cond describe a cache put or delete.
	Remove bool
	TTL    time.Duration
	Cond   cache.Condition
	// Delta is the amount added to a counter, or to a number in a cache.
	Delta int64
}

// History holds the records of each key in log order.
type History struct {
	keys map[string][]Value
	// others holds the latest version of each key that is written only by plain appends, not by cache or
	// counter operations.
	others map[string]keyindex.Version
	// clocks holds each range's log clock, which is its highest append time so far.
	clocks map[ident.RangeID]ident.Timestamp
}

// Value is one record of a key in the log.
type Value struct {
	Version keyindex.Version
	// Live reports whether a get finds this value, assuming it is the key's last record.
	Live bool
	// Sum is the total of the deltas up to and including this record.
	Sum int64

	change *Change
	expiry ident.Timestamp // rounded as clients see it; zero if there is no TTL
	// expired is set if the value's expiry time passed, as measured by the range's append times, before the key
	// was next written.
	expired bool
	// sent is the latest send time of this record and all earlier ones of the key.
	sent quorum.Instant
}

// New returns an empty History.
func New() *History {
	return &History{keys: map[string][]Value{}, others: map[string]keyindex.Version{}, clocks: map[ident.RangeID]ident.Timestamp{}}
}

// AdvanceClock advances a range's log clock (its highest append time) to the given time, and expires the values
// whose TTL has run out by then (I20).
func (h *History) AdvanceClock(t *catalog.Topic, id ident.RangeID, at ident.Timestamp) {
	cr, ok := t.Range(id)
	if !ok {
		return
	}
	for _, parent := range cr.Parents {
		at = max(at, h.clocks[parent])
	}
	h.clocks[id] = max(h.clocks[id], at)
	for key, list := range h.keys {
		last := &list[len(list)-1]
		if last.expiry > 0 && last.expiry <= h.clocks[id] && cr.KeyRange.Contains(keyspace.PositionOf([]byte(key))) {
			last.expired, last.Live = true, false
		}
	}
}

// Add appends a record to its key's history. It returns an error unless the version is higher than all earlier
// ones (K1) and the write's condition held at that point in the log (K7).
func (h *History) Add(c *Change, version keyindex.Version, r *batch.View) error {
	list := h.keys[c.Key]
	var before keyindex.Version // zero if the key has no live value
	next := Value{Version: version, Live: !c.Remove, change: c, sent: c.Sent, Sum: c.Delta}
	if n := len(list); n > 0 {
		last := &list[n-1]
		if version.Compare(last.Version) <= 0 {
			return fmt.Errorf("K1: versions of key %s do not increase: the log has %v after %v", c.Key, version, last.Version)
		}
		next.Sum += last.Sum
		if next.sent = max(c.Sent, last.sent); last.Live {
			before = last.Version
		}
	}
	if c.Delta != 0 && r.Kind == batch.Value && string(r.Value) != strconv.FormatInt(next.Sum, 10) {
		return fmt.Errorf("K7: increment %d of %s stored %s, want %d", c.ID, c.Key, r.Value, next.Sum)
	}
	w := c.Cond
	if w.Absent && before != (keyindex.Version{}) || w.Version != (keyindex.Version{}) && w.Version != before {
		return fmt.Errorf("K7: record %d of key %s was appended although its condition %+v does not match the key's version %v", c.ID, c.Key, w, before)
	}
	if r.Expiry > 0 {
		const step = 100_000 // expiry times are rounded up to 100 ms
		next.expiry = (r.Expiry + step - 1) / step * step
	}
	h.keys[c.Key] = append(list, next)
	return nil
}

// AddOther records the version of a key that is written only by plain appends, not by cache or counter
// operations.
func (h *History) AddOther(key string, version keyindex.Version) { h.others[key] = version }

// AddCopy checks a record rewritten by compaction. It must match the key's state at the point where it was
// appended (K2, K4).
func (h *History) AddCopy(b *batch.Header, r *batch.View) error {
	last := Value{Version: h.others[string(r.Key)]}
	if list := h.keys[string(r.Key)]; len(list) > 0 {
		last = list[len(list)-1]
	}
	if at := keyindex.VersionOf(b, r); at != last.Version {
		return fmt.Errorf("K2: compaction rewrote version %v of key %s, but the latest version is %v", at, r.Key, last.Version)
	}
	if sum, _ := counter.ParseNumber(r.Value); r.Kind == batch.Checkpoint && sum != last.Sum {
		return fmt.Errorf("K4: a checkpoint of counter %s has the value %d, but its deltas add up to %d", r.Key, sum, last.Sum)
	}
	return nil
}

// Each visits the last record of every key. It calls the first callback for keys written through Add, and then
// the second for keys written through AddOther, which have no sum.
func (h *History) Each(users, others func(key string, last *Value)) {
	for key, list := range h.keys {
		users(key, &list[len(list)-1])
	}
	for key, version := range h.others {
		others(key, &Value{Version: version, Live: true})
	}
}
