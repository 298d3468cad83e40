package optimistic

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

const (
	// retryTimeout limits how long a transaction is retried while other writers keep changing its keys.
	retryTimeout = 10 * time.Second
	// maxPrefetchBytes limits the total size of the values that a round prefetches. It reads the others on first use.
	maxPrefetchBytes = 2 << 20
	// maxSharedBytes is the size of a round's atomic group beyond which no further transaction joins the round.
	maxSharedBytes = 256 << 10
)

var errContended = status.New(status.Overloaded, "other clients changed the keys of the transaction during every attempt")

// round is one attempt to run transactions on the keys of one topic, one after the other, and to commit their
// combined effects. It logs only the last value of each key.
type round struct {
	ctx     context.Context
	engine  *Engine
	topics  Location
	byKey   map[string]*roundEntry
	entries []*roundEntry
	// ops and bytes are the size of the atomic group that would commit the round.
	ops, bytes    int
	maxValueBytes int
	// snapshots counts the distinct instants at which the round read keys. A read request whose keys were not all read
	// at one instant counts as two.
	snapshots int
	done      chan struct{}
}

// roundEntry is the state of a key in a round.
type roundEntry struct {
	key []byte
	keyChanges
	// loaded is set once the key has been read from the topic. version is then the version of the stored value, or zero
	// if the key has no value.
	loaded  bool
	version keyindex.Version
	// searched is set once the key has been looked up in the stream topic. stream is then set if the key holds a
	// stream, and hidesStream if it holds a string that takes precedence over a stream with the same key.
	searched, stream, hidesStream bool
	// user is the last transaction that used the key, and writer the last one that changed it.
	user, writer *View
}

// keyChanges is the part of a key's state that transactions change.
type keyChanges struct {
	value cache.Value
	// read is set if a transaction depends on the stored value, so that the commit must check its version. dirty is set
	// if the commit must write or delete the key.
	read, dirty bool
	// ttl is set if the value's expiry was given as a duration, which is then measured by the leader's clock.
	ttl keyindex.TTL
}

func newRound(ctx context.Context, e *Engine) *round {
	return &round{ctx: ctx, engine: e, byKey: map[string]*roundEntry{}, done: make(chan struct{}, 1)}
}

// runRound runs as many of txns as fit into one round, in order, and commits them together. It retries the round if
// another writer has changed a key that the round read. It stores each outcome in the transaction's err field, and
// returns the number of transactions that it handled. A transaction with watched keys must be alone in txns.
func (e *Engine) runRound(ctx context.Context, txns []*Transaction) int {
	began, claimant := time.Now(), rand.Int64()|1
	for attempt := 0; ; attempt++ {
		rd := newRound(ctx, e)
		err := rd.prefetch(txns)
		if err == nil {
			txns = txns[:rd.run(txns)]
			err = rd.commit(txns[0].Watches, claimant, attempt > 0)
		}
		if err == leader.ErrKeyChanged {
			if time.Since(began) < retryTimeout && ctx.Err() == nil {
				// The leader has reserved the keys, so the second attempt rarely fails.
				tasks.Pause(ctx, time.Duration(min(attempt, 20))*time.Millisecond)
				continue
			}
			err = errContended
		}
		for _, t := range txns {
			if t.err == nil && err == nil {
				t.finish()
			} else if t.err == nil {
				t.err = err
			}
		}
		return len(txns)
	}
}

// run runs the transactions in order until the round is full, and skips those that have already failed. It returns the
// number of transactions that it ran or skipped.
func (rd *round) run(txns []*Transaction) int {
	for i, t := range txns {
		if rd.bytes > maxSharedBytes && i > 0 {
			return i
		}
		if t.err != nil {
			continue
		}
		if t.err = t.view.run(rd); t.err == ErrTooLarge && i > 0 {
			t.err = nil // it may fit into a round of its own
			return i
		}
	}
	return len(txns)
}

// bind sets the round's string and stream topics to the topics of the given key, unless they are already set.
func (rd *round) bind(at *Location) error {
	if rd.topics.Strings != "" {
		return nil
	}
	t, err := rd.engine.store.Topic(at.Strings)
	if err == nil {
		rd.topics, rd.maxValueBytes = *at, int(t.Settings.MaxValueBytes)
	}
	return err
}

func (rd *round) entry(key []byte) *roundEntry {
	e := rd.byKey[string(key)]
	if e == nil {
		e = &roundEntry{key: key}
		rd.byKey[string(key)], rd.entries = e, append(rd.entries, e)
	}
	return e
}

// change sets the state of a key, and updates the size of the round.
func (rd *round) change(e *roundEntry, c keyChanges) {
	count := func(sign int) {
		if e.read {
			rd.ops, rd.bytes = rd.ops+sign, rd.bytes+sign*leader.AtomicSize(e.key, nil)
		}
		if e.dirty {
			rd.ops, rd.bytes = rd.ops+sign, rd.bytes+sign*leader.AtomicSize(e.key, e.value.Bytes)
		}
	}
	count(-1)
	e.keyChanges = c
	count(1)
}

func (rd *round) checkSize() error {
	if rd.ops > leader.MaxAtomicOps || rd.bytes > leader.MaxAtomicBytes {
		return ErrTooLarge
	}
	return nil
}

// prefetch reads the keys that the transactions have declared, in as few requests as possible.
func (rd *round) prefetch(txns []*Transaction) error {
	first := txns[0]
	if first.view.first == nil {
		return nil
	}
	if err := rd.bind(first.view.first); err != nil {
		return err
	}
	var needed []*roundEntry
	for _, t := range txns {
		for i := range t.Keys {
			known := len(rd.entries)
			if e := rd.entry(t.Keys[i].Key); len(rd.entries) > known && !t.Keys[i].Blind {
				needed = append(needed, e)
			}
		}
	}
	for i := range first.Watches {
		key := first.Watches[i].Key
		rd.entry(key)
		rd.ops, rd.bytes = rd.ops+1, rd.bytes+leader.AtomicSize(key, nil)
	}
	if err := rd.loadWithTypes(first, needed); err != nil {
		return err
	}
	if slices.ContainsFunc(first.Watches, func(w Watch) bool { return rd.entry(w.Key).stream }) {
		return ErrWatchFailed
	}
	return nil
}

// loadWithTypes loads the needed entries, and finds out which of all entries hold streams.
func (rd *round) loadWithTypes(first *Transaction, needed []*roundEntry) error {
	if first.IgnoresStreams {
		return rd.load(needed)
	}
	if !first.Writes {
		// In this order, a key is not found missing while a string replaces its stream.
		if err := rd.findStreams(rd.entries); err != nil {
			return err
		}
		return rd.load(needed)
	}
	// A transaction that writes usually runs on the leader of the strings, so only the search may take a round trip. A
	// key with a string needs none.
	if err := rd.load(needed); err != nil {
		return err
	}
	missing := slices.DeleteFunc(slices.Clone(rd.entries), func(e *roundEntry) bool { return e.value.Found })
	if len(missing) > 0 && len(needed) > 0 {
		rd.snapshots++
	}
	return rd.findStreams(missing)
}

// read reads a prefix of the entries' keys from a topic.
func (rd *round) read(topic string, entries []*roundEntry, noValue bool) []kv.Lookup {
	b := &kv.ReadBatch{Topic: topic, Keys: make([]kv.Lookup, min(len(entries), leader.MaxKeyOps)), Done: rd.signal}
	for i := range b.Keys {
		b.Keys[i].Key, b.Keys[i].NoValue = entries[i].key, noValue
	}
	if !rd.engine.store.ReadKeys(b) {
		<-rd.done
	}
	return b.Keys[:b.Read]
}

func (rd *round) signal() { rd.done <- struct{}{} }

// load reads the entries' stored values in order, and stops early once it has read maxPrefetchBytes. The first entry is
// always loaded.
func (rd *round) load(entries []*roundEntry) error {
	for size := 0; len(entries) > 0 && size < maxPrefetchBytes; {
		found := rd.read(rd.topics.Strings, entries, false)
		if rd.snapshots++; !kv.IsSnapshot(found) {
			rd.snapshots++
		}
		for i := range found {
			l, e := &found[i], entries[i]
			if l.Err != nil {
				return l.Err
			}
			if e.loaded = true; l.Found {
				e.value, e.version, size = l.Value, l.Version, size+len(l.Bytes)
			}
		}
		entries = entries[len(found):]
	}
	return nil
}

// findStreams finds out which of the entries' keys hold streams.
func (rd *round) findStreams(entries []*roundEntry) error {
	for len(entries) > 0 && rd.topics.Streams != "" {
		found := rd.read(rd.topics.Streams, entries, true)
		for i := range found {
			e, err := entries[i], found[i].Err
			if err == nil && found[i].Found {
				ctx, cancel := context.WithTimeout(rd.ctx, retryTimeout)
				e.stream, e.hidesStream, err = rd.engine.inspect(ctx, &Location{rd.topics.Strings, rd.topics.Streams, e.key})
				cancel()
			}
			if err != nil {
				return err
			}
			e.searched = true
		}
		entries = entries[len(found):]
	}
	return nil
}

// group returns the atomic group that commits the round: version checks for the watched keys and for the keys that were
// read, followed by the writes. writes reports whether the group contains any write.
func (rd *round) group(watches []Watch, claimant int64) (ops []leader.KeyWrite, writes bool) {
	ops = make([]leader.KeyWrite, 0, rd.ops)
	for i := range watches {
		ops = append(ops, watches[i].check)
	}
	for _, e := range rd.entries {
		if e.read {
			unchanged := keyindex.Condition{IfAbsent: e.version == keyindex.Version{}, IfVersion: e.version.String()}
			ops = append(ops, leader.KeyWrite{Key: e.key, Change: leader.KeyCheck, Condition: unchanged, Claimant: claimant})
		}
	}
	for _, e := range rd.entries {
		w := leader.KeyWrite{Key: e.key, Value: e.value.Bytes, Claimant: claimant}
		switch {
		case !e.dirty:
			continue
		case !e.value.Found:
			w.Change = leader.KeyDelete
		case e.ttl > 0:
			w.Expiry.TTL = e.ttl
		default:
			w.Expiry.At = e.value.Expiry
		}
		ops, writes = append(ops, w), true
	}
	for i := range ops {
		ops[i].Topic, ops[i].WithNext = rd.topics.Strings, i < len(ops)-1
	}
	return ops, writes
}

// commit sends the round's atomic group to the range's leader. It returns leader.ErrKeyChanged if a key that the round
// read has changed, in which case the round must be retried. After such a conflict the leader reserves the keys for
// claimant, an ID that all attempts share. claimed is set if an earlier attempt may have left such a reservation.
func (rd *round) commit(watches []Watch, claimant int64, claimed bool) error {
	ops, writes := rd.group(watches, claimant)
	if len(ops) == 0 || !writes && !claimed && len(watches) == 0 && rd.snapshots == 1 {
		return nil // a single read is linearizable by itself
	}
	outcomes := rd.write(ops, claimed)
	switch i := slices.IndexFunc(outcomes, func(out leader.KeyOutcome) bool { return out.Err == leader.ErrKeyChanged }); {
	case i >= len(watches):
		return leader.ErrKeyChanged
	case i >= 0:
		return ErrWatchFailed
	case outcomes[0].Err == leader.ErrSeveralRanges:
		return ErrCrossSlot
	}
	return outcomes[0].Err
}

// write executes operations that return no values, and waits for their outcomes.
func (rd *round) write(ops []leader.KeyWrite, claimed bool) []leader.KeyOutcome {
	b := &kv.WriteBatch{Topic: rd.topics.Strings, Ops: ops, Claimant: claimed, Done: rd.signal}
	rd.engine.store.WriteKeys(b)
	<-rd.done
	return b.Outcomes
}
