package api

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
	// txnTimeout limits how long a transaction is repeated while other writers change its keys.
	txnTimeout = 10 * time.Second
	// maxPrefetchBytes limits the values that are read in advance. Further ones are read when they are used.
	maxPrefetchBytes = 2 << 20
	// maxSharedBytes is the size of a round's effects at which it accepts no further transactions.
	maxSharedBytes = 256 << 10
)

var errContended = status.New(status.Overloaded, "other clients changed the keys of the transaction during every attempt")

// round is one attempt to run transactions on the keys of one topic, one after the other, and to commit their
// combined effects. It logs only the last value of each key.
type round struct {
	ctx     context.Context
	redis   *Redis
	topics  RedisKey
	byKey   map[string]*roundEntry
	entries []*roundEntry
	// ops and bytes are the size of the atomic group that would commit the round.
	ops, bytes    int
	maxValueBytes int
	// snapshots counts the instants at which keys were read. A torn read counts as two.
	snapshots int
	done      chan struct{}
}

// roundEntry is the state of a key in a round.
type roundEntry struct {
	key []byte
	keyChanges
	// loaded is set once the key has been read. version is then its stored version, or zero if it has no value.
	loaded  bool
	version keyindex.Version
	// searched is set once the stream topic has been searched for the key. See Redis.Inspect for the results.
	searched, stream, hidesStream bool
	// user is the last transaction that used the key.
	user *RedisView
}

// keyChanges is the part of a key's state that transactions change.
type keyChanges struct {
	value cache.Value
	// read is set if a result depends on the stored value, and dirty if the key must be written.
	read, dirty bool
	// ttlMicros is set if the value's expiry was given as a duration, which is then measured by the leader's clock.
	ttlMicros int64
}

func newRound(ctx context.Context, r *Redis) *round {
	return &round{ctx: ctx, redis: r, byKey: map[string]*roundEntry{}, done: make(chan struct{}, 1)}
}

// runRound runs and commits a prefix of the transactions, sets their errors, and returns the length of the prefix. Only a
// single transaction may have watches.
func runRound(ctx context.Context, txns []*RedisTransaction) int {
	began, claimant := time.Now(), rand.Int64()|1
	for attempt := 0; ; attempt++ {
		rd := newRound(ctx, txns[0].view.r)
		err := rd.prefetch(txns)
		if err == nil {
			txns = txns[:rd.run(txns)]
			err = rd.commit(txns[0].Watches, claimant, attempt > 0)
		}
		if err == leader.ErrKeyChanged {
			if time.Since(began) < txnTimeout && ctx.Err() == nil {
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

// run runs the transactions that have not failed, until the round is full. It returns how many it has covered.
func (rd *round) run(txns []*RedisTransaction) int {
	for i, t := range txns {
		if rd.bytes > maxSharedBytes && i > 0 {
			return i
		}
		if t.err != nil {
			continue
		}
		if t.err = t.view.run(rd); t.err == ErrTxnTooLarge && i > 0 {
			t.err = nil // it may fit into a round of its own
			return i
		}
	}
	return len(txns)
}

// bind sets the round's topic to that of its first key.
func (rd *round) bind(at *RedisKey) error {
	if rd.topics.Strings != "" {
		return nil
	}
	t, err := rd.redis.s.backend.Topic(at.Strings)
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
			rd.ops, rd.bytes = rd.ops+sign, rd.bytes+sign*AtomicSize(e.key, nil)
		}
		if e.dirty {
			rd.ops, rd.bytes = rd.ops+sign, rd.bytes+sign*AtomicSize(e.key, e.value.Bytes)
		}
	}
	count(-1)
	e.keyChanges = c
	count(1)
}

func (rd *round) checkSize() error {
	if rd.ops > MaxAtomicOps || rd.bytes > MaxAtomicBytes {
		return ErrTxnTooLarge
	}
	return nil
}

// prefetch reads the keys that the transactions have declared, in as few requests as possible.
func (rd *round) prefetch(txns []*RedisTransaction) error {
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
		rd.ops, rd.bytes = rd.ops+1, rd.bytes+AtomicSize(key, nil)
	}
	if !first.IgnoresStreams {
		if err := rd.findStreams(rd.entries); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(first.Watches, func(w RedisWatch) bool { return rd.entry(w.Key).stream }) {
		return ErrWatchFailed
	}
	return rd.load(needed)
}

// read reads a prefix of the entries' keys from a topic.
func (rd *round) read(topic string, entries []*roundEntry, noValue bool) []KeyLookup {
	b := &kv.ReadBatch{Topic: topic, Keys: make([]KeyLookup, min(len(entries), MaxKeyOps)), Done: rd.signal}
	for i := range b.Keys {
		b.Keys[i].Key, b.Keys[i].NoValue = entries[i].key, noValue
	}
	if !rd.redis.s.backend.ReadKeys(b) {
		<-rd.done
	}
	return b.Keys[:b.Read]
}

func (rd *round) signal() { rd.done <- struct{}{} }

// load reads the values of at least one of the entries, if there are any.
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
				ctx, cancel := context.WithTimeout(rd.ctx, txnTimeout)
				e.stream, e.hidesStream, err = rd.redis.Inspect(ctx, &RedisKey{rd.topics.Strings, rd.topics.Streams, e.key}, false)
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

// group returns the operations that commit the round: the checks of watched keys and of keys that were read, and then
// the writes. The result reports whether there are writes.
func (rd *round) group(watches []RedisWatch, claimant int64) (ops []KeyWrite, writes bool) {
	ops = make([]KeyWrite, 0, rd.ops)
	for i := range watches {
		ops = append(ops, watches[i].check)
	}
	for _, e := range rd.entries {
		if e.read {
			absent := e.version == keyindex.Version{}
			ops = append(ops, KeyWrite{Key: e.key, Change: leader.KeyCheck, IfAbsent: absent, IfVersion: e.version.String(), Delta: claimant})
		}
	}
	for _, e := range rd.entries {
		w := KeyWrite{Key: e.key, Value: e.value.Bytes, Delta: claimant}
		switch {
		case !e.dirty:
			continue
		case !e.value.Found:
			w.Change = KeyDelete
		case e.ttlMicros > 0:
			w.TTLMicros, w.TTL = e.ttlMicros, time.Duration(min(e.ttlMicros, MaxTTLMicros))*time.Microsecond
		default:
			w.ExpireAt = e.value.Expiry
		}
		ops, writes = append(ops, w), true
	}
	for i := range ops {
		ops[i].Topic, ops[i].WithNext = rd.topics.Strings, i < len(ops)-1
	}
	return ops, writes
}

// commit sends the round's effects to the range's leader. It returns leader.ErrKeyChanged if the round must be repeated.
// claimed is set if an earlier attempt may have reserved the keys.
func (rd *round) commit(watches []RedisWatch, claimant int64, claimed bool) error {
	ops, writes := rd.group(watches, claimant)
	if len(ops) == 0 || !writes && !claimed && len(watches) == 0 && rd.snapshots == 1 {
		return nil // a single read is linearizable by itself
	}
	outcomes := rd.write(ops, claimed)
	switch i := slices.IndexFunc(outcomes, func(out KeyOutcome) bool { return out.Err == leader.ErrKeyChanged }); {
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
func (rd *round) write(ops []KeyWrite, claimed bool) []KeyOutcome {
	b := &kv.WriteBatch{Topic: rd.topics.Strings, Ops: ops, Claimant: claimed, Done: rd.signal}
	rd.redis.s.backend.WriteKeys(b)
	<-rd.done
	return b.Outcomes
}
