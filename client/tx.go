package client

import (
	"context"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Tx collects the effects of a transaction: appends, puts, deletes and adds, on any topics. It is only a buffer.
// Nothing reaches the broker until the transaction is committed with its input, in one request:
//
//   - [Queue.Process] commits [Job.Tx] with the job's acknowledgement, and [Queue.Commit] does so for claimed jobs.
//   - [Group.Process] commits [GroupRecord.Tx] with the group's position, and [Member.Poll] does so for [Member.Tx].
//   - [Client.Commit] commits a transaction that has a message ID in place of an input.
//
// At most one transaction commits for an input, however often the input is delivered, and each of its effects is
// then applied exactly once. There is no isolation: a reader can see some effects before others. A conditional write
// becomes visible first, then puts, deletes and adds, and then appends.
//
// A transaction has at most 10,000 effects of 4 MiB in total, on 100 topics. One effect may have a condition,
// [IfVersion] or [IfAbsent]. If it does not hold, nothing is committed.
//
// The zero value is an empty transaction. The methods copy their arguments. An invalid argument makes the commit
// fail; see [Tx.Err]. A Tx is not safe for concurrent use, and must not be copied after its first use.
type Tx struct {
	buf *txBuffer
	// mu is set in a Job.FailureTx, of which the worker takes a snapshot while an abandoned handler may still be writing it.
	mu *sync.Mutex
}

// txBuffer holds the contents of a Tx. It is allocated when the first effect is added.
type txBuffer struct {
	txMark
	// payload holds the target topics and the effects, encoded as in a CommitRequest frame.
	payload []byte
	topics  []string
	// writes maps each key to its last put, delete or append in payload[:indexed]. It is built lazily, by Get.
	writes  map[txKey]*quirev1.Effect
	indexed int
}

// txMark is a savepoint: the sizes and the error of a Tx at one moment, which rollBack can restore.
type txMark struct {
	payloadBytes, effectBytes, effects, targets, conditions int
	err                                                     error
}

type txKey struct {
	target uint32
	key    string
}

// Append appends a record to a log. If rec.Time is zero, it is the time of the commit. On a log with the key-index
// setting, [IfVersion] and [IfAbsent] make the transaction conditional.
func (tx *Tx) Append(topic string, rec record.Record, opts ...WriteOption) {
	var e quirev1.Effect
	wire.SetRecord(&e, &rec)
	tx.add(topic, &e, opts)
}

// Put sets a key of a cache or of a log with key-index. It takes the options of [Cache.Put], except [MessageID] and
// [Sequence].
func (tx *Tx) Put(topic string, key, value []byte, opts ...WriteOption) {
	tx.add(topic, &quirev1.Effect{Kind: quirev1.Effect_KIND_PUT, Key: presentKey(key), Value: value}, opts)
}

// Delete removes a key of a cache, a counter or a log with key-index. Except on a counter, [IfVersion] makes the
// transaction conditional.
func (tx *Tx) Delete(topic string, key []byte, opts ...WriteOption) {
	tx.add(topic, &quirev1.Effect{Kind: quirev1.Effect_KIND_DELETE, Key: presentKey(key)}, opts)
}

// Add adds delta to a key of a counter. It takes [TTL] and [KeepTTL], as [Counter.Add] does. An add that would
// overflow an int64 is skipped, and the other effects are still applied.
func (tx *Tx) Add(topic string, key []byte, delta int64, opts ...WriteOption) {
	tx.add(topic, &quirev1.Effect{Kind: quirev1.Effect_KIND_ADD, Key: presentKey(key), Delta: delta}, opts)
}

// presentKey converts a nil key to an empty one, as the methods of Cache and Counter do.
func presentKey(key []byte) []byte {
	if key == nil {
		return []byte{}
	}
	return key
}

// Fail makes the commit fail with err, unless the transaction already has an error. It is for a function that adds effects
// and, like the methods of Tx, returns no error of its own.
func (tx *Tx) Fail(err error) {
	b := tx.beginWrite()
	defer tx.endWrite()
	if b.err == nil {
		b.err = err
	}
}

// beginWrite returns the buffer for a change. The caller must call endWrite.
func (tx *Tx) beginWrite() *txBuffer {
	if tx == nil {
		panic("quire: Tx is nil: only the jobs and records of Process have one; after Claim, pass your own Tx to Queue.Commit")
	}
	if tx.mu != nil {
		tx.mu.Lock()
	}
	if tx.buf == nil {
		tx.buf = &txBuffer{payload: make([]byte, 0, 256)}
	}
	return tx.buf
}

func (tx *Tx) endWrite() {
	if tx.mu != nil {
		tx.mu.Unlock()
	}
}

// snapshot returns an independent copy of a Tx that has a mutex.
func (tx *Tx) snapshot() *Tx {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	out := &Tx{mu: new(sync.Mutex)}
	if b := tx.buf; b != nil {
		out.buf = &txBuffer{txMark: b.txMark, payload: slices.Clone(b.payload), topics: slices.Clone(b.topics)}
	}
	return out
}

func (tx *Tx) add(topic string, e *quirev1.Effect, opts []WriteOption) {
	b := tx.beginWrite()
	defer tx.endWrite()
	if b.err != nil {
		return
	}
	if err := setEffectOptions(e, opts); err != nil {
		b.err = status.New(status.CodeOf(err), "effect %d: %w", b.effects+1, err)
		return
	}
	target := slices.Index(b.topics, topic)
	if target < 0 {
		target, b.topics, b.payload = len(b.topics), append(b.topics, topic), wire.AppendTarget(b.payload, topic)
	}
	e.Target = uint32(target)
	before := len(b.payload)
	b.payload = wire.AppendEffect(b.payload, e)
	b.payloadBytes, b.effectBytes = len(b.payload), b.effectBytes+len(b.payload)-before
	b.effects, b.targets = b.effects+1, len(b.topics)
	if e.IfAbsent || e.IfVersion != "" {
		b.conditions++
	}
	b.err = wire.CheckTxSize(b.effectBytes, b.effects, b.targets)
}

// setEffectOptions copies the TTL and the condition from opts to e. It rejects MessageID and Sequence.
func setEffectOptions(e *quirev1.Effect, opts []WriteOption) error {
	if len(opts) == 0 {
		return nil
	}
	p := put{m: new(quirev1.WriteKeyRequest)}
	for _, o := range opts {
		o(&p)
	}
	if p.m.MessageId != nil || p.m.Number != nil {
		return invalid("options MessageID and Sequence do not apply to an effect: the transaction is applied once as a whole")
	}
	e.TtlUs, e.KeepTtl, e.IfAbsent, e.IfVersion = p.m.TtlUs, p.m.KeepTtl, p.m.IfAbsent, p.m.IfVersion
	return p.err
}

// Get is like [Cache.Get], but also sees the transaction's own uncommitted writes. An item that comes from such a write
// has only a key and a value. Use Get when one transaction may update a key several times, for example when the records
// of a [Group.Process] batch share a transaction. The cache must have been opened with the same topic name that the
// writes use.
//
// Get takes no lock. To detect a concurrent change, write the key with [IfVersion].
func (tx *Tx) Get(ctx context.Context, cache *Cache, key []byte, opts ...GetOption) (item Item, found bool, err error) {
	if err := tx.Err(); err != nil {
		return Item{}, false, err
	}
	e, err := tx.lastWrite(cache.topic, key)
	switch {
	case err != nil:
		return Item{}, false, err
	case e == nil:
		return cache.Get(ctx, key, opts...)
	case e.Kind == quirev1.Effect_KIND_DELETE || e.Deleted:
		return Item{}, false, nil
	}
	return Item{Key: key, Value: slices.Clone(e.Value)}, true, nil
}

// lastWrite returns the last put, delete or append of a key, or nil.
func (tx *Tx) lastWrite(topic string, key []byte) (*quirev1.Effect, error) {
	if tx.Len() == 0 {
		return nil, nil
	}
	b := tx.buf
	target := slices.Index(b.topics, topic)
	if target < 0 {
		return nil, nil
	}
	var added quirev1.CommitRequest
	if err := added.UnmarshalVT(b.payload[b.indexed:]); err != nil {
		return nil, status.New(status.Internal, "decode the transaction's effects: %w", err)
	}
	if b.indexed = len(b.payload); b.writes == nil {
		b.writes = map[txKey]*quirev1.Effect{}
	}
	for _, e := range added.Effects {
		if e.Key != nil && e.Kind != quirev1.Effect_KIND_ADD {
			b.writes[txKey{e.Target, string(e.Key)}] = e
		}
	}
	return b.writes[txKey{uint32(target), string(key)}], nil
}

// Len returns the number of effects.
func (tx *Tx) Len() int { return tx.mark().effects }

// Err returns an error if the transaction cannot be committed, because an effect had an invalid option or a limit is
// exceeded ([status.BatchTooLarge]). A commit then returns this error without contacting the broker. Effects added
// after the first error are dropped.
func (tx *Tx) Err() error { return tx.mark().err }

// Reset discards the effects and the error, so that the Tx can be used for another transaction.
func (tx *Tx) Reset() { tx.rollBack(txMark{}) }

// empty reports whether tx has no effects and no error, so that a plain acknowledgement can replace its commit.
func (tx *Tx) empty() bool { return tx.Len() == 0 && tx.Err() == nil }

func (tx *Tx) mark() txMark {
	if tx == nil || tx.buf == nil {
		return txMark{}
	}
	return tx.buf.txMark
}

// rollBack discards everything that was added after m was taken.
func (tx *Tx) rollBack(m txMark) {
	if tx == nil || tx.buf == nil {
		return
	}
	b := tx.beginWrite()
	defer tx.endWrite()
	b.txMark, b.payload, b.topics, b.indexed = m, b.payload[:m.payloadBytes], b.topics[:m.targets], 0
	clear(b.writes)
}
