package api

import (
	"context"
	"math"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// WriteOptions make a single write idempotent or conditional. They are for clients that do not encode producer fields
// themselves.
type WriteOptions struct {
	// WantID asks Log.Append for the record's ID, in AppendResult.IDs.
	WantID bool
	Idempotency
	// If is a condition that the range's leader evaluates.
	If Condition
	// Check, if not nil, replaces If. It reports whether the write may replace the given version of the key, which is
	// empty if the key does not exist. It may be called several times.
	Check func(version string) bool
}

// Idempotency identifies a write, so that its retry is applied only once. At most one of MessageID and Producer may be
// set.
type Idempotency struct {
	// MessageID is the idempotency key of a single write. For a multi-record upload, it serves as the name of a
	// short-lived producer that numbers the records.
	MessageID string
	// LegacyScope finds an earlier attempt in the log of a release below feature level 4, which deduplicated a key write
	// by a producer ID that is the hash of LegacyScope and MessageID.
	LegacyScope string
	Producer    NamedProducer
}

// MaxIDBytes limits the length of a message ID or a producer's name.
const MaxIDBytes = producers.MaxMessageIDBytes

// NamedProducer identifies an idempotent write by a client-chosen producer name, epoch and sequence number. The
// zero value means that the write has no producer.
type NamedProducer struct {
	Name string
	// Epoch and Sequence start at 1. A higher epoch fences all lower ones in the whole topic.
	Epoch, Sequence uint64
}

// producerWindow is the number of requests that a NamedProducer may have in flight. A sequence number further behind
// the newest one is treated as already applied.
const producerWindow = 1000

// fields returns the producer fields of a batch, or nil for the zero value.
func (p *NamedProducer) fields() *batch.Producer {
	if p.Name == "" {
		return nil
	}
	// Do not change the "http" prefix: producer IDs derived from it are stored on disk.
	return newProducer(producers.NamedID(xxh3.HashString128("http\x00"+p.Name).Bytes()), p.Epoch, p.Sequence)
}

func newProducer(id batch.ProducerID, session, sequence uint64) *batch.Producer {
	floor := sequence - min(sequence, producerWindow)
	return &batch.Producer{ID: id, Session: session, First: sequence, Floor: floor, Prev: floor, KeyRange: keyspace.Full()}
}

// applyTo sets the deduplication fields of w, whose key and kind of change must already be set.
func (i *Idempotency) applyTo(w *KeyWrite) error {
	if i.MessageID == "" {
		w.Number = i.Producer.fields()
		return nil
	}
	// Releases below feature level 4 deduplicated by a producer ID that is derived from the message ID. Set that
	// producer ID too, so that a retry is still detected across an upgrade.
	text := i.LegacyScope + "\x00" + i.MessageID + "\x00" + string(w.Key)
	w.Number = newProducer(producers.RandomID(xxh3.HashString128(text).Bytes()), 1, 1)
	return w.Identify([]byte(i.MessageID))
}

// KeySequence returns the value of KeyWrite.Number, which deduplicates a key write, for a client that manages
// its own producer ID and sequence numbers. The floor argument is the client's low watermark: all writes with
// sequence numbers up to it must have completed or been abandoned.
func KeySequence(id batch.ProducerID, session, sequence, floor uint64) batch.Producer {
	return *leader.NumberOf(id, session, sequence, floor)
}

// maxConditionAttempts limits how often a write is retried because the key changed after its version was read.
const maxConditionAttempts = 100

// falseCondition returns a write condition that always fails, because it requires a version that is well-formed
// but that no key has.
func falseCondition() Condition {
	return Condition{IfVersion: keyindex.Version{Epoch: 1, Offset: math.MaxInt64}.String()}
}

// writeIf calls write with the condition of opts in a form that the range's leader can evaluate.
//
// The leader knows two conditions: the key is absent, or has one version. A Check is evaluated against the current
// version, and the write is made conditional on that version; write is called again if the key changed in between. A
// false condition goes to the leader too, so that the retry of an applied write is recognized as a duplicate instead
// of failing. The version never reaches the client, who therefore needs no permission to read it.
//
// A deleted or expired key does not exist for a Check. But if the write appends a record to a log, it must be conditional
// on that key's newest record.
func (s *Session) writeIf(ctx context.Context, topic string, key []byte, appends bool, opts *WriteOptions, write func(Condition) error) error {
	if opts.Check == nil {
		return write(opts.If)
	}
	unlock, err := s.service.lockKey(ctx, string(key))
	if err != nil {
		return err
	}
	defer unlock()
	for range maxConditionAttempts {
		v, err := s.backend.Keys.ReadKey(ctx, KeyRead{Topic: topic, Key: key})
		// Ignore errors that mean that the topic does not support conditional writes. The write below reports
		// them.
		if code := status.CodeOf(err); err != nil && code != status.WrongTopicType && code != status.NoKeyIndex {
			return err
		}
		newest := v.Version
		if !v.Found {
			v.Version = ""
		}
		if !opts.Check(v.Version) {
			return write(falseCondition())
		}
		if appends {
			v.Version = newest
		}
		if err := write(Condition{IfAbsent: v.Version == "", IfVersion: v.Version}); status.CodeOf(err) != status.ConditionFailed {
			return err
		}
	}
	return status.New(status.Overloaded, "key %q changed during each of %d attempts to evaluate the condition", key, maxConditionAttempts)
}
