package leader

import (
	"bytes"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/history"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// emptySpan is a deliberately invalid key range, used as the Append.Span of a batch in which no record has a
// key.
var emptySpan = keyspace.KeyRange{First: 1}

// Accept validates a batch for a topic and returns an Append with the metadata needed to route and deduplicate
// it. The split argument must be true if the topic has several ranges. The Append is returned even with an
// error, and the caller must still complete it.
func Accept(t *catalog.Topic, split bool, b []byte, began quorum.Instant, done func(Result, error)) (Append, error) {
	a, err := accept(t, split, b, batch.Limits{Keyed: t.Settings.Compact}, began, done)
	if err == nil && a.sequenced != nil && a.sequenced.hasForeignKey {
		err = status.New(status.InvalidArgument, "every key of a producer's batch must hash into the batch's key range %v", a.sequenced.fields.KeyRange)
	}
	return a, err
}

// AcceptTrusted is like Accept for a batch that comes from a broker, never from a client. In a log that is not read by
// key, it also accepts the copies that a redrive appends, the Payload of a Kafka producer's append, and the results of
// Routes.Partition.
func AcceptTrusted(t *catalog.Topic, split bool, b []byte, began quorum.Instant, done func(Result, error)) (Append, error) {
	if pieces := kafkaPieces(b); pieces != nil {
		return AcceptKafka(t, pieces, began, done)
	}
	if kindOf(b) == batch.Restated && !t.ReadByKey() {
		return accept(t, split, b, batch.Limits{Kind: batch.Restated, LargeHeaders: true}, began, done)
	}
	if t.Partitioned() {
		return accept(t, split, b, batch.Limits{LargeHeaders: true}, began, done)
	}
	return Accept(t, split, b, began, done)
}

// kindOf returns the kind of a batch. A batch with a corrupt header fails its validation whatever the result is.
func kindOf(b []byte) batch.Kind {
	h, _ := batch.ParseHeader(b)
	return h.Kind
}

func accept(t *catalog.Topic, split bool, b []byte, limits batch.Limits, began quorum.Instant, done func(Result, error)) (Append, error) {
	a := Append{Batch: b, Began: began, Done: done, Span: emptySpan, Located: split}
	limits.MaxValue, limits.Keyed, limits.Each = int(t.Settings.MaxValueBytes), limits.Keyed || t.Type == catalog.Cache, a.noteRecord
	if split {
		limits.Span = &a.Span
	}
	h, err := batch.ParseHeader(b)
	if err == nil && h.HasProducer {
		a.Located = true
		err = a.collectSequences(&limits)
	}
	if err == nil {
		h, err = batch.Validate(b, limits)
	}
	if err != nil {
		return a, InvalidBatch(err)
	}
	producers.MarkDuplicates(a.messages)
	a.Records = int(h.Count)
	return a, nil
}

// InvalidBatch converts a batch validation error to an error with a status code.
func InvalidBatch(err error) error {
	switch {
	case status.CodeOf(err) != status.Internal:
		return err
	case errors.Is(err, batch.ErrTooLarge):
		return status.New(status.BatchTooLarge, "batch rejected: %w", err)
	case errors.Is(err, batch.ErrVersion):
		return status.New(status.VersionMismatch, "batch rejected: %w", err)
	case errors.Is(err, batch.ErrNoKey):
		return status.New(status.InvalidArgument, "compacted topics and cache topics require a key: %w", err)
	}
	return status.New(status.BatchCorrupt, "batch rejected: %w", err)
}

// condition is a parsed Condition and the key to which it applies.
type condition struct {
	requested keyindex.Condition
	key       []byte
	history.Condition
	// after, if not zero, replaces the other conditions; see SetPredecessor.
	after uint64
}

// SetCondition makes the append conditional, or returns an error if c is invalid for the topic. All records of
// a conditional append must have the same key, so that they go to one range and are appended atomically.
// Appends to a counter topic are rejected even without a condition.
func (a *Append) SetCondition(t *catalog.Topic, c keyindex.Condition) error {
	switch {
	case t.Type == catalog.Counter:
		return status.New(status.WrongTopicType, "cannot append records to counter topic %q: use an add operation", t.Name.Short())
	case c == (keyindex.Condition{}):
		return nil
	case t.Type != catalog.Log:
		return status.New(status.WrongTopicType,
			"topic %q is a %v topic, which does not support conditional appends: use a conditional put", t.Name.Short(), t.Type)
	case !t.Settings.KeyIndex:
		return status.New(status.NoKeyIndex, "topic %q has no key index, which conditional appends require", t.Name.Short())
	case c.IfAbsent && c.IfVersion != "":
		return status.New(status.InvalidArgument, "an append cannot have both an if-absent and an if-version condition")
	}
	version, err := ParseVersion(c.IfVersion)
	if err != nil {
		return err
	}
	key, err := onlyKey(a.Batch)
	if err != nil {
		return err
	}
	a.condition = &condition{requested: c, key: key, Condition: history.Condition{Absent: c.IfAbsent, Version: version}}
	at := keyspace.PositionOf(key)
	a.Span, a.Located = keyspace.KeyRange{First: at, Last: at}, true
	return nil
}

// SetPredecessor makes an idempotent append conditional on the latest record of its key being the one to which the same
// producer has given an earlier sequence number. Unlike a version, that is known before the record is appended. A
// sequence of 0 sets no condition.
func (a *Append) SetPredecessor(t *catalog.Topic, sequence uint64) error {
	if sequence == 0 {
		return nil
	}
	if a.condition != nil || a.sequenced == nil {
		return status.New(status.InvalidArgument, "an append with a predecessor must have a producer and no other condition")
	}
	if err := a.SetCondition(t, keyindex.Condition{IfAbsent: true}); err != nil {
		return err
	}
	a.condition = &condition{key: a.condition.key, after: sequence}
	return nil
}

// Predecessor returns the sequence number that was passed to SetPredecessor, or 0.
func (a *Append) Predecessor() uint64 {
	if a.condition == nil {
		return 0
	}
	return a.condition.after
}

// onlyKey returns the key shared by all records of a batch, or an error if there is none.
func onlyKey(b []byte) (key []byte, err error) {
	var r batch.Reader
	if err := r.Reset(b); err != nil {
		return nil, InvalidBatch(err)
	}
	for first := true; r.Next(); first = false {
		switch k := r.Record().Key; {
		case k == nil:
			return nil, status.New(status.InvalidArgument, "every record in a conditional append must have a key")
		case first:
			key = bytes.Clone(k)
		case !bytes.Equal(k, key):
			return nil, status.New(status.NotAtomic,
				"all records in a conditional append must have the same key, got %q and %q", key, k)
		}
	}
	return key, r.Err()
}

// ParseVersion parses a key version supplied by a client.
func ParseVersion(s string) (keyindex.Version, error) {
	v, err := keyindex.ParseVersion(s)
	if err != nil {
		return v, status.New(status.InvalidArgument, "%w", err)
	}
	return v, nil
}

// checkAppendCondition returns an error if the append has a condition that does not hold at the given log time.
func (r *Leader) checkAppendCondition(a *Append, at ident.Timestamp) error {
	if a.Predecessor() == 0 {
		return r.checkCondition(a.condition)
	}
	c, p := a.condition, a.Producer()
	v := r.producers.Evaluate(NumberOf(p.ID, p.Session, c.after, 0), []producers.Record{{Sequence: c.after, Position: keyspace.PositionOf(c.key)}}, at)
	if v.Decision != producers.Duplicate || v.Results[0].Status != producers.Appended {
		return status.New(status.ConditionFailed, "the record that the append must follow is not in the log of key %q", c.key)
	}
	place := &v.Results[0].Place
	return r.checkCondition(&condition{key: c.key, Condition: history.Condition{Version: keyindex.Version{Epoch: place.Epoch, Offset: place.Offset}}})
}

// checkCondition returns an error if c does not hold. A nil condition always holds.
func (r *Leader) checkCondition(c *condition) error {
	if c == nil {
		return nil
	}
	current, holds := r.RetainedKeys().Log.Evaluate(c.key, c.Condition)
	switch {
	case holds:
		return nil
	case current == keyindex.Version{}:
		return status.New(status.ConditionFailed, "key %q has no record", c.key)
	case r.keys.Cache.Evaluate(c.key, cache.Condition{Absent: true}, 0).Holds:
		return status.New(status.ConditionFailed,
			"key %q is deleted or expired, but the condition of an append counts its latest record, which has version %s", c.key, current)
	}
	return status.New(status.ConditionFailed, "the latest record of key %q has version %s", c.key, current)
}

// PositionOf returns a record's position in the keyspace, derived from its key or else its message ID. It
// returns false if the record has neither and can go to any range.
func PositionOf(v *batch.View) (at ident.Position, some bool) {
	if v.Key != nil {
		return keyspace.PositionOf(v.Key), true
	}
	id, some := producers.MessageOf(v)
	return id.Position(), some
}
