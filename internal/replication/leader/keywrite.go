package leader

import (
	"bytes"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// KeyChange is the operation of a KeyWrite.
type KeyChange uint8

// The operations. KeyAdd applies only to counters, KeyDelete and KeyTouch to all topics that are read by key, and the
// others to caches and logs with a key index. The values are part of the peer protocol.
const (
	KeyPut KeyChange = iota
	KeyDelete
	KeyAdd
	// KeyTouch changes only the key's expiry.
	KeyTouch
	// KeyGet changes nothing. It reads a key in order with the writes of its batch.
	KeyGet
	// KeyIncrement adds Delta to a decimal integer, and KeyIncrementFloat adds Value to a decimal fraction.
	KeyIncrement
	KeyIncrementFloat
	// KeyAppend appends Value to the key's value, and KeySetRange writes it at Offset.
	KeyAppend
	KeySetRange
	// KeyCheck writes nothing, and only adds a condition on a key to its atomic group; see WithNext. With both IfAbsent
	// and IfVersion, it requires that the key has no value and has not been written at or after that version. If the
	// key has no value, the outcome holds the version to pass as IfVersion in a later check.
	KeyCheck
)

// KeyCondition is a set of conditions on a key's existence and expiry.
type KeyCondition uint8

// The conditions. The values are part of the peer protocol, in which the next bit is KeyWrite.DryRun.
const (
	// IfExists requires that the key has a value.
	IfExists KeyCondition = 1 << iota
	// IfExpires requires that the key has an expiry, and IfPersistent that it has none.
	IfExpires
	IfPersistent
	// IfLater and IfEarlier require that the new expiry is later or earlier than the current one. A key
	// without an expiry counts as expiring last.
	IfLater
	IfEarlier
)

// KeyWrite is an operation on one key of a cache, a counter or a log with a key index.
type KeyWrite struct {
	Topic string
	Key   []byte
	// Value is the value to put.
	Value []byte
	// Expiry is the key's new expiry. The zero value means none, except that an add keeps the counter's existing
	// expiry. An absolute time that has passed deletes the key.
	Expiry keyindex.Expiry
	// Condition makes the operation conditional on the key's version, and If on its existence and expiry.
	keyindex.Condition
	If     KeyCondition
	Change KeyChange
	// ReturnOld asks for the previous value, whether or not the conditions hold.
	ReturnOld bool
	// Uncached keeps the new value out of the value cache.
	Uncached bool
	// DryRun makes the operation write nothing, and fail only if the leader would reject it.
	DryRun bool
	// WithNext links the operation with the next one into an atomic group, which takes effect entirely or not at all.
	// A group consists of checks, puts and deletes, whose only conditions are IfAbsent and IfVersion.
	WithNext bool
	// Claimant is zero, or a random ID that identifies the caller of an atomic group. A group that uses an ID must also
	// set it in its last operation. If the condition of an operation with an ID fails, the leader reserves the group's
	// keys briefly for the caller's next attempt.
	Claimant int64
	// Delta is the amount to add.
	Delta int64
	// Offset is the position in the value at which KeySetRange writes.
	Offset int64
	// Number, if not nil, holds the producer ID, session and sequence number by which retries are deduplicated.
	// Key writes may be applied in any order, so Number must not name an earlier write that has to be in the
	// log first. NumberOf returns such a value, in which Prev equals Floor.
	Number *batch.Producer
	// ID is the digest of the write's message ID, or zero. Set it with Identify.
	ID producers.MessageID
}

// Identify gives the write a message ID: within the duplicate window, a later write with the same key, kind of
// change and ID changes nothing and returns the result of this one. The Key and Change fields must be set.
//
// Identify also sets the Number field to a single-use producer derived from the message ID, unless the caller has set it. The first
// releases stored that producer instead of the message ID, and their logs may hold an earlier attempt.
func (w *KeyWrite) Identify(id []byte) error {
	if len(id) > producers.MaxMessageIDBytes {
		return status.New(status.InvalidArgument, "a message ID must have at most %d bytes, got %d", producers.MaxMessageIDBytes, len(id))
	}
	w.ID = producers.KeyWriteID(id, w.Key, uint8(w.Change))
	if w.Number == nil {
		w.Number = NumberOf(producers.RandomID(w.ID), 1, 1, 0)
	}
	return nil
}

func (w *KeyWrite) hasID() bool { return w.ID != producers.MessageID{} && w.Number != nil }

// Check returns an error if the write is invalid for a topic with this type and these settings.
func (w *KeyWrite) Check(typ catalog.TopicType, settings *catalog.Settings) error {
	counts := typ == catalog.Counter
	switch {
	case typ == catalog.Log && !settings.KeyIndex:
		return status.New(status.WrongTopicType,
			"topic %q is a log topic without a key index, which does not support this operation: use a cache, or create the log with --key-index", w.Topic)
	case w.Change == KeyAdd && !counts, (w.Change == KeyPut || w.Change >= KeyGet) && counts:
		return status.New(status.WrongTopicType, "topic %q is a %v topic, which does not support this operation", w.Topic, typ)
	case len(w.Key) > record.MaxKey:
		return status.New(status.RecordTooLarge, "key must be at most %d bytes, got %d", record.MaxKey, len(w.Key))
	case uint64(len(w.Value)) > settings.MaxValueBytes:
		return w.valueTooLarge(settings.MaxValueBytes)
	case w.Change > KeyCheck:
		return status.New(status.InvalidArgument, "unknown key operation %d", w.Change)
	case w.Offset < 0:
		return status.New(status.InvalidArgument, "offset must not be negative, got %d", w.Offset)
	case w.Expiry.TTL < 0:
		return status.New(status.InvalidArgument, "TTL must not be negative, got %v", w.Expiry.TTL.Duration())
	case w.IfAbsent && w.IfVersion != "" && w.Change != KeyCheck:
		return status.New(status.InvalidArgument, "a write cannot have both an if-absent and an if-version condition")
	case w.Change == KeyDelete && (w.Expiry.TTL > 0 || w.Expiry.Keep):
		return status.New(status.InvalidArgument, "a delete cannot set or keep a TTL")
	case w.Change == KeyTouch && (w.IfAbsent || w.Expiry.Keep):
		return status.New(status.InvalidArgument,
			"a touch sets a new TTL on an existing key and cannot be combined with if-absent or keep-TTL")
	case counts && w.Conditional():
		return status.New(status.InvalidArgument, "counter updates cannot be conditional")
	}
	_, err := ParseVersion(w.IfVersion)
	return err
}

func (w *KeyWrite) valueTooLarge(limit uint64) error {
	return status.New(status.RecordTooLarge, "value must be at most %d bytes, got %d", limit, len(w.Value))
}

// Append wraps a single write, which must have passed Check, in an append request. It copies w and w.Number.
// The outcome is reported directly in the Result instead of in Result.Keys, and a rejection is reported as the
// error.
func (w *KeyWrite) Append(began quorum.Instant, done func(Result, error)) Append {
	a := KeyAppendOf([]KeyWrite{*w}, w.Number, began, done)
	a.Single = true
	return a
}

// KeyAppendOf returns an append request that executes as many of the given operations as it can, in order; see
// KeyBatch. It copies the producer fields, which may be nil, but not the operations.
func KeyAppendOf(ops []KeyWrite, number *batch.Producer, began quorum.Instant, done func(Result, error)) Append {
	at := keyspace.PositionOf(ops[0].Key)
	a := Append{
		Kind: AppendKeyOps, Ops: ops, Span: keyspace.KeyRange{First: at, Last: at}, Located: true, Records: len(ops), Began: began, Done: done,
	}
	if number == nil {
		return a
	}
	n := sequencedPool.Get().(*sequenced)
	n.fields, n.records, a.sequenced = *number, n.records[:0], n
	for i := range ops {
		n.records = append(n.records, producers.Record{Sequence: number.First + uint64(i), Position: keyspace.PositionOf(ops[i].Key)})
	}
	if ops[0].Number != nil {
		ops[0].Number = &n.fields
	}
	return a
}

// cloneOps returns a copy of ops that shares no memory with them.
func cloneOps(ops []KeyWrite) []KeyWrite {
	ops = slices.Clone(ops)
	for i := range ops {
		w := &ops[i]
		if w.Key, w.Value = bytes.Clone(w.Key), bytes.Clone(w.Value); w.Number != nil {
			w.Number = new(*w.Number)
		}
	}
	return ops
}

// completeRead completes a request that appends nothing, such as a get or a rejected write, once the records
// that it read are committed. Even a rejection reveals the key's state, so it must be linearizable. Without a
// valid lease, completeRead first appends an empty control record, whose commit proves that this process was
// still the leader. It also appends one if the tick argument is set. That means that the result treats a key as
// expired, although no record in the log has an append time that late yet.
func (r *Leader) completeRead(p pending, tick bool, at ident.Timestamp) error {
	if tick || !r.log.Leased() && !r.breaks(ruleKeyRefusal) {
		if err := r.appendTimeRecord(at); err != nil {
			return err
		}
	}
	r.completeAfterCommit(p, ruleKeyWait)
	return nil
}

// appendTimeRecord appends an empty control record with the given append time. A key counts as expired only
// once the log has a record appended at or after its expiry, so that all replicas agree (K6).
func (r *Leader) appendTimeRecord(at ident.Timestamp) error {
	return r.appendControl(at, pending{a: r.internalAppend(func(error) {})}, &batch.Record{})
}

// Tick appends a control record with the current time, so that all replicas agree on which keys have expired by
// now. It calls the done callback when the record is committed or has failed.
func (r *Leader) Tick(done func(error)) error {
	return r.appendControl(r.LogTime(), pending{a: r.internalAppend(done)}, &batch.Record{})
}
