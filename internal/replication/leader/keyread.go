package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Found is the result of a key lookup.
type Found struct {
	// Found is set if the key exists. Unless the key is a counter, the Place field then locates its value in
	// the log.
	Found bool
	Place keyindex.Place
	// Version and Expiry describe the counter or the value that was found. If a key of a log is deleted or expired,
	// Version still identifies its newest record, on which an append can be conditional.
	Version keyindex.Version
	Expiry  ident.Timestamp
	Sum     int64
	Short   cache.Short
	// Tick is set if the key's expiry has passed on the wall clock but is later than the newest append time in
	// the log. The leader must commit a record with the current time before it reports the key as expired, so
	// that all replicas agree (K6).
	Tick bool
}

// Find looks up a key in the committed log. It returns the given version, or the current value if version is
// zero.
func (x *KeyIndex) Find(key []byte, version keyindex.Version, now ident.Timestamp) (f Found) {
	switch {
	case x.Counter.Index != nil:
		s := x.Counter.Get(key)
		return Found{Found: s.Found, Version: s.Version, Expiry: s.Expiry, Sum: s.Sum, Tick: s.Tick(now)}
	case version != keyindex.Version{}:
		f.Place, f.Found = x.Cache.At(key, version)
		f.Version = version
		return f
	}
	a := x.Cache.Get(key, now)
	if !a.Found && x.Log.Index != nil {
		return Found{Version: x.Log.Get(key).Version}
	}
	return Found{Found: a.Found, Place: a.Item.Place, Version: a.Item.Version, Expiry: a.Item.Expiry, Short: a.Item.Short, Tick: a.Tick}
}

// FindKey looks up a key on the leader. The caller must call CheckRead afterwards to learn whether the result
// is linearizable (R9).
//
// Expiry is judged at the log time *now. If that is zero and the key expires, FindKey sets it. Lookups that share it
// therefore see one instant, and read the clock at most once.
func (r *Leader) FindKey(key []byte, version keyindex.Version, now *ident.Timestamp) Found {
	if r.keys.Cache.Index != nil && r.breaks(ruleKeyCommitted) {
		e := r.keys.Latest(key)
		return Found{Found: e.Size > 0, Version: e.Version, Place: r.keys.PlaceOf(&e)}
	}
	f := r.RetainedKeys().Find(key, version, 0)
	if f.Expiry != 0 && *now == 0 {
		*now = r.LogTime()
	}
	f.Tick = f.Expiry != 0 && keyindex.ExpiryOf(f.Expiry) <= *now
	if f.Tick && r.breaks(ruleKeyTick) {
		return Found{}
	}
	return f
}

// checkCommitted looks up a key in the committed records only. That is wrong for a conditional write, which
// must see uncommitted records too (K7). It exists for fault injection, in tests that disable ruleKeyAppended.
func checkCommitted(x *KeyIndex, key []byte, at ident.Timestamp) cache.Decision {
	if a := x.Cache.Get(key, at); a.Found && !a.Tick {
		return cache.Decision{Holds: true, Current: a.Item.Version}
	}
	return cache.Decision{}
}

// ReadStatus indicates whether a lookup on the leader is linearizable.
type ReadStatus uint8

const (
	// NotLeading means that this process is not serving the range.
	NotLeading ReadStatus = iota
	// Linearizable means that the lease is valid, so no other leader can have appended.
	Linearizable
	// NeedsQuorum means that a majority must first confirm this process's leadership.
	NeedsQuorum
)

// CheckRead reports whether a key lookup that was just made on the leader is linearizable. If byQuorum is set,
// a read lease is not accepted as proof of leadership. Call it after the lookup without releasing the lock in
// between; otherwise leadership could move away and back unnoticed (R9).
func (r *Leader) CheckRead(byQuorum bool) ReadStatus {
	switch {
	case r.log.State() != quorum.Serving:
		return NotLeading
	case !byQuorum && r.log.Leased(), r.breaks(ruleKeyCurrent):
		return Linearizable
	}
	return NeedsQuorum
}
