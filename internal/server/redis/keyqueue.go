package redis

import (
	"bytes"
	"context"
	"math"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// op is a command's operation on one string key.
type op struct {
	call *call
	keyLocation
	// args is a window of the command's arguments in which args[1] is this key.
	args  [][]byte
	apply func(*op, *value)
	// blind is set if the operation does not depend on the current value. anyType allows the key to hold a
	// stream.
	blind, anyType bool
	// maxBytes is the maximum length of the resulting value.
	maxBytes int
	// out receives the reply. n is this key's contribution to the result of a multi-key command.
	out *reply
	n   int64
	// err is the broker error that failed the operation, if any.
	err error
}

// name returns the command's name for use in error messages.
func (o *op) name() string { return o.call.command.name }

// keyQueues serializes the commands on each string key and combines their writes.
//
// A key has a queue only while commands on it are in flight. The queue reads the current value, applies its
// commands to it in memory in arrival order, and stores the result with a single write. Commands that arrive in
// the meantime wait and form the next batch, which starts from the value just written. A hot key therefore
// costs one write per sync however many connections change it, and those connections never conflict with each
// other.
//
// The write is a compare-and-set on the version that was read. If another broker or a client of another
// protocol changed the key first, the queue reads it again and reapplies the batch. Replies are released only
// after the write has completed, so a lost race is invisible to clients and no command is applied twice. A
// batch that starts with a blind write, such as a plain SET, needs neither the read nor the condition.
//
// A queue has no goroutine of its own. Each step runs on the goroutine that completed the previous one.
type keyQueues struct {
	broker  Broker
	streams *streams
	writer  writer
	shards  [64]shard
	pool    sync.Pool // free list of keyQueue values
}

// keyQueue is the command queue of one string key.
type keyQueue struct {
	all   *keyQueues
	shard *shard
	hash  uint64
	// chained is the next queue in the same hash bucket.
	chained *keyQueue
	// waiting holds the operations that arrived after the running batch started. It is guarded by shard.mu.
	waiting []*op
	running []*op
	first   [1]*op // backing array for running, which avoids an allocation
	// version and value are the key's state as last read or written, and are valid only if known is set. A zero
	// version means that the key does not exist.
	known   bool
	version keyindex.Version
	value   value
	// change is the write in flight, and next is the value that it stores. firstConflict is when the running
	// batch first failed its condition.
	change        leader.GroupWrite
	next          value
	firstConflict time.Time
	// replacesStream is set if the key may hold a stream, which must be deleted once the write succeeds.
	replacesStream bool
	peeked         [1]kv.PeekResult
}

func newKeyQueues(b Broker, g *commitBatch) *keyQueues {
	return &keyQueues{broker: b, writer: writer{broker: b, commitBatch: g}}
}

// submit queues o after all earlier operations on its key, and starts the queue if there was none. prefetched,
// if not nil, is a recently read value of the key.
func (l *keyQueues) submit(o *op, prefetched *kv.PeekResult) {
	s, hash := l.shardOf(o.key)
	s.mu.Lock()
	if at := s.find(hash, &o.keyLocation); at != nil {
		at.waiting = append(at.waiting, o)
		s.mu.Unlock()
		return
	}
	at, _ := l.pool.Get().(*keyQueue)
	if at == nil {
		at = new(keyQueue)
		at.change.Done = at.onGroupWrite
	}
	at.all, at.shard, at.hash, at.first[0] = l, s, hash, o
	at.running = at.first[:]
	s.add(at)
	s.mu.Unlock()
	if prefetched != nil && prefetched.Found {
		at.setCurrent(prefetched, false)
	}
	at.run()
}

// busy reports whether a key has operations in flight.
func (l *keyQueues) busy(of *keyLocation) bool {
	s, hash := l.shardOf(of.key)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.find(hash, of) != nil
}

// commandTimeout limits how long a command is retried while its key is contended or has no reachable leader.
const commandTimeout = 10 * time.Second

// run starts the running batch, reading the key first unless its value is known or not needed.
func (at *keyQueue) run() {
	if at.known || at.running[0].blind {
		at.apply(false)
		return
	}
	at.read()
}

// read reads the key and then applies the running batch. For a write during an event loop's commit, the read is
// deferred so that the loop can batch it with others.
func (at *keyQueue) read() {
	if g := at.all.writer.commitBatch; at.running[0].call.command.access == reads || !addToBatch(g, &g.keyReads, at) {
		at.onPeek(peek(at.all.broker, &at.running[0].keyLocation, &at.peeked))
	}
}

// readBatch reads the keys of several queues and resumes each queue. A lookup is dominated by CPU cache misses,
// which overlap when keys are looked up together.
func readBatch(b Broker, looks []*keyQueue) {
	peeked := make([]kv.PeekResult, min(len(looks), keyindex.PrefetchKeys))
	for len(looks) > 0 {
		topic, n := looks[0].running[0].strings, 0
		for ; n < min(len(looks), len(peeked)) && looks[n].running[0].strings == topic; n++ {
			peeked[n] = kv.PeekResult{Key: looks[n].running[0].key}
		}
		b.Peek(topic, peeked[:n])
		for i, at := range looks[:n] {
			at.onPeek(&peeked[i])
		}
		looks = looks[n:]
	}
}

// onPeek applies the running batch to the result of a non-blocking read. If that result is inconclusive, it
// first does a blocking read in a new goroutine.
func (at *keyQueue) onPeek(v *kv.PeekResult) {
	of := &at.running[0].keyLocation
	if v.Known && (v.Found || at.all.streams.knownAbsent(of)) {
		at.setCurrent(v, false)
		at.apply(true)
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
		defer cancel()
		v, err := at.all.broker.ReadKey(ctx, kv.KeyRead{Topic: of.strings, Key: of.key})
		stream := false
		if err == nil && !v.Found {
			stream, err = at.all.streams.exists(ctx, of)
		}
		if err != nil {
			at.fail(err)
			return
		}
		at.setCurrent(&kv.PeekResult{Found: v.Found, Value: v.Value, Version: versionOf(v.Version), Expiry: v.Expiry}, stream)
		at.apply(true)
	}()
}

// peek reads one key without blocking, using into as storage for the result.
func peek(b Broker, of *keyLocation, into *[1]kv.PeekResult) *kv.PeekResult {
	into[0] = kv.PeekResult{Key: of.key}
	b.Peek(of.strings, into[:])
	return &into[0]
}

// versionOf parses a version returned by the broker. An empty string yields the zero version.
func versionOf(text string) keyindex.Version {
	v, _ := keyindex.ParseVersion(text)
	return v
}

// setCurrent records v as the key's current state. stream is set if the key holds a stream.
func (at *keyQueue) setCurrent(v *kv.PeekResult, stream bool) {
	at.known, at.version = true, keyindex.Version{}
	if at.value, at.change.HeldAt = (value{stream: stream}), (keyindex.Version{}); v.Expiry == 0 {
		at.change.HeldAt = v.Head
	}
	if v.Found {
		at.version = v.Version
		at.value = value{found: true, bytes: v.Value, expiry: v.Expiry}
	}
}

// apply runs the batch against a copy of the current value and writes the result if it changed. fresh is set if
// the value was read for this batch. A batch that changed nothing has no conditional write to validate a
// remembered value, which another broker may have overwritten, so it runs again after a fresh read.
func (at *keyQueue) apply(fresh bool) {
	v := &at.next
	if *v = (value{}); at.known {
		*v = at.value
	}
	v.clock, v.at, v.changed = at.all.broker, 0, false
	for _, o := range at.running {
		if !at.known && !v.changed && !o.blind {
			at.read() // the preceding blind writes were rejected, so the value is still unknown
			return
		}
		if o.out.buf = o.out.buf[:0]; v.stream && !o.anyType {
			o.out.fail(errWrongType)
			continue
		}
		o.apply(o, v)
	}
	switch {
	case v.changed:
		at.write()
	case fresh || !at.known:
		at.complete()
	default:
		at.read()
	}
}

// write stores the value that the batch produced, conditional on the key's version if that is known.
func (at *keyQueue) write() {
	v, w := &at.next, &at.change.KeyWrite
	*w = leader.KeyWrite{Topic: at.running[0].strings, Key: at.running[0].key, Change: leader.KeyDelete}
	if at.change.If = (keyindex.Version{}); at.known {
		at.change.If, w.IfAbsent = at.version, at.version == keyindex.Version{}
	}
	if v.found {
		w.Change, w.Value = leader.KeyPut, v.bytes
		switch {
		case v.expiry == 0:
		case at.change.If != keyindex.Version{} && v.expiry == at.value.expiry:
			w.KeepTTL = true
		default:
			w.TTL, w.TTLMicros = ttlUntil(v.expiry, v.now()), max(int64(v.expiry-v.now()), 1)
		}
	}
	v.stream = false
	at.replacesStream = v.found && (!at.known || at.value.stream) && at.all.streams.mayExist(&at.running[0].keyLocation)
	at.all.writer.write(&at.change)
}

// onGroupWrite handles the result of a batched write. A write that failed with status.Unavailable had no effect
// and is retried individually.
func (at *keyQueue) onGroupWrite(version keyindex.Version, err error) {
	if status.CodeOf(err) == status.Unavailable {
		at.all.writer.writeUnbatched(at.change.Unbatched(), func(res kv.KeyResult, err error) { at.onWrite(versionOf(res.Version), err) })
		return
	}
	at.onWrite(version, err)
}

// onWrite handles the final result of a write. After a failed condition it reruns the batch, for up to
// commandTimeout.
func (at *keyQueue) onWrite(version keyindex.Version, err error) {
	code := status.CodeOf(err)
	if code == status.ConditionFailed && at.firstConflict.IsZero() {
		at.firstConflict = time.Now()
	}
	switch {
	case err == nil:
		if at.replacesStream {
			of := &at.running[0].keyLocation
			at.all.streams.submit(of.streams, of.key, &streamOp{run: dropStream, out: &reply{}, anyType: true})
		}
		at.known, at.version, at.value = true, keyindex.Version{}, at.next
		if at.next.found {
			at.version = version
		}
		at.complete()
	case code == status.ConditionFailed && time.Since(at.firstConflict) < commandTimeout:
		at.known = false
		at.run()
	case code == status.ConditionFailed:
		at.fail(status.New(status.Overloaded, "too many concurrent changes to the key"))
	default:
		at.fail(err)
	}
}

// maxTTLMicros is the longest time to live that a time.Duration holds, about 292 years. It leaves room for a
// leader of an older release, which overflows when it rounds up the largest duration.
const maxTTLMicros = math.MaxInt64/int64(time.Microsecond) - 1

// ttlUntil returns the time until expiry, at most maxTTLMicros.
func ttlUntil(expiry, now ident.Timestamp) time.Duration {
	return time.Duration(min(max(int64(expiry-now), 1), maxTTLMicros)) * time.Microsecond
}

// fail completes all running operations with err.
func (at *keyQueue) fail(err error) {
	at.known = false
	for _, o := range at.running {
		o.out.buf = o.out.buf[:0]
		o.out.brokerError(err)
		o.n, o.err = 0, err
	}
	at.complete()
}

// complete releases the replies of the running batch and starts the next batch, if there is one.
func (at *keyQueue) complete() {
	if at.retireIfIdle() {
		done := at.running
		at.shard.mu.Lock()
		at.running, at.waiting = at.waiting, nil
		at.shard.mu.Unlock()
		at.value.bytes = bytes.Clone(at.value.bytes) // the bytes may point into the arguments of a finished command
		at.firstConflict = time.Time{}
		for _, o := range done {
			o.call.completePart()
		}
		at.run()
	}
}

// retireIfIdle completes the running batch and recycles the queue if no operations are waiting. Otherwise it
// does nothing and returns true.
func (at *keyQueue) retireIfIdle() (more bool) {
	at.shard.mu.Lock()
	if len(at.waiting) > 0 {
		at.shard.mu.Unlock()
		return true
	}
	at.shard.remove(at)
	at.shard.mu.Unlock()
	for _, o := range at.running {
		o.call.completePart()
	}
	spare, done := &at.all.pool, at.change.Done
	*at = keyQueue{}
	at.change.Done = done
	spare.Put(at)
	return false
}
