// Package outbox applies the writes of committed transactions exactly once. It implements the rules T5 to T10 and T17 in
// docs/internals/rules.md. The package is deterministic and does no I/O.
//
// A coordinator stores a transaction as one [Entry] in its state store. The entry lists the transaction's writes,
// which are called effects. The store's relay then sends the effects to their topics as deliveries. Each [Effect]
// has an [ID] that derives from its entry's position in the store's log, and each range remembers the last ID that
// it has applied. A delivery can therefore be repeated or delayed without harm, and nothing is ever undone.
package outbox

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// The limits of one transaction.
const (
	// MaxBytes limits the total Size of the effects.
	MaxBytes = 4 << 20
	// MaxEffects limits the number of effects.
	MaxEffects = 10_000
	// MaxTopics limits the number of topics that the effects write to.
	MaxTopics = 100
)

// Kind is the operation of an Effect.
type Kind uint8

// The kinds of effect. The values are stored.
const (
	// Append appends a record to a log topic.
	Append Kind = iota + 1
	// Put sets a key of a cache or of a log with a key index.
	Put
	// Delete removes a key of a cache, a counter or a log with a key index.
	Delete
	// Add adds to a key of a counter topic.
	Add
)

func (k Kind) String() string {
	if k < Append || k > Add {
		return fmt.Sprintf("kind %d", uint8(k))
	}
	return [...]string{"append", "put", "delete", "add"}[k-Append]
}

// Target is a topic that effects write to.
type Target struct {
	// Name is the name by which the broker looks the topic up, including its tenant.
	Name string
	// ID is set when the transaction is validated. Effects never reach a later topic of the same name.
	ID ident.TopicID
}

// Effect is one write of a transaction.
type Effect struct {
	Kind  Kind
	Topic Target
	// Key may be nil only in an append, where that means a record without a key.
	Key []byte
	// Value is the value of an append or a put.
	Value []byte
	// Placed is set if the topic's partitioner has chosen Position for the key when the transaction was validated. A later
	// change of the partitioner must not move the effect, because only its partition knows whether it has been applied.
	Placed   bool
	Position ident.Position

	// Headers, Time, NotBefore and Tombstone apply only to appends; see record.Record. A zero Time
	// means the time at which the effect is applied.
	Headers         []record.Header
	Time, NotBefore ident.Timestamp
	Tombstone       bool

	// Delta is the amount of an add.
	Delta int64
	// Expiry is an absolute time for an append. For a put or an add it is a TTL, as in a plain write, which starts when
	// the effect is applied.
	Expiry keyindex.Expiry

	// Condition makes the whole transaction conditional on this effect's key. At most one effect may have a condition,
	// and its topic must be a cache or a log with a key index.
	keyindex.Condition
}

// Size returns the size of the effect's key, value and headers in bytes.
func (e *Effect) Size() int { return len(e.Key) + len(e.Value) + e.headerBytes() }

func (e *Effect) headerBytes() (n int) {
	for _, h := range e.Headers {
		n += len(h.Key) + len(h.Value)
	}
	return n
}

// Check returns an error if the effects exceed a limit or are invalid for any topic. It does not check them
// against the types and settings of their topics.
func Check(effects []Effect) error {
	if len(effects) > MaxEffects {
		return status.New(status.BatchTooLarge,
			"a transaction must have at most %d effects, got %d: commit fewer records at a time", MaxEffects, len(effects))
	}
	size, conditional, topics := 0, -1, map[string]struct{}{}
	for i := range effects {
		e := &effects[i]
		if err := e.check(); err != nil {
			return EffectError(i, e, err)
		}
		if e.Conditional() && conditional >= 0 {
			return status.New(status.NotAtomic,
				"a transaction can have only one condition, but effects %d and %d each have one", conditional+1, i+1)
		}
		if e.Conditional() {
			conditional = i
		}
		// Each header counts at least one byte, so that empty ones cannot make an entry arbitrarily large.
		size += e.Size() + len(e.Headers)
		topics[e.Topic.Name] = struct{}{}
	}
	switch {
	case size > MaxBytes:
		return status.New(status.BatchTooLarge,
			"a transaction must have at most %d bytes, got %d: commit fewer records at a time", MaxBytes, size)
	case len(topics) > MaxTopics:
		return status.New(status.BatchTooLarge, "a transaction must write to at most %d topics, got %d", MaxTopics, len(topics))
	}
	// The conditional write is applied first, so it would overtake an earlier write to its key.
	for i := range max(conditional, 0) {
		if e, c := &effects[i], &effects[conditional]; e.Topic.Name == c.Topic.Name && e.Key != nil && bytes.Equal(e.Key, c.Key) {
			return status.New(status.InvalidArgument,
				"effect %d has a condition on key %q, which effect %d writes before it: put the condition on the first write",
				conditional+1, c.Key, i+1)
		}
	}
	return nil
}

// EffectError adds the position and kind of the effect at index i to an error, and keeps its code.
func EffectError(i int, e *Effect, err error) error {
	return status.New(status.CodeOf(err), "effect %d (%v): %w", i+1, e.Kind, err)
}

// firstTime and lastTime bound the years 0 to 9999.
const (
	firstTime = -62_167_219_200_000_000
	lastTime  = 253_402_300_799_999_999
)

func (e *Effect) check() error {
	invalid := func(format string, args ...any) error { return status.New(status.InvalidArgument, format, args...) }
	recordFields := len(e.Headers) > 0 || e.Time != 0 || e.NotBefore != 0 || e.Expiry.At != 0 || e.Tombstone
	switch {
	case e.Kind < Append || e.Kind > Add:
		return invalid("an effect must be an append, a put, a delete or an add")
	case e.Topic.Name == "":
		return invalid("the topic is missing")
	case e.Key == nil && (e.Kind != Append || e.Conditional() || e.Tombstone):
		return invalid("the key is missing")
	case len(e.Key) > record.MaxKey:
		return status.New(status.RecordTooLarge, "key must be at most %d bytes, got %d", record.MaxKey, len(e.Key))
	case len(e.Value) > 0 && (e.Kind == Delete || e.Kind == Add || e.Tombstone):
		return invalid("only a put or an appended record that is not a tombstone can have a value")
	case recordFields && e.Kind != Append:
		return invalid("only an append can have headers, times or the tombstone flag")
	case e.Tombstone && e.Expiry.At != 0:
		return invalid("a tombstone cannot have an expiry")
	case min(e.Time, e.NotBefore, e.Expiry.At) < firstTime || max(e.Time, e.NotBefore, e.Expiry.At) > lastTime:
		return invalid("the times of a record must be in the years 0 to 9999")
	case e.Delta != 0 && e.Kind != Add:
		return invalid("only an add can have a delta")
	case e.Expiry.TTL < 0:
		return invalid("TTL must not be negative, got %v", e.Expiry.TTL.Duration())
	case (e.Expiry.TTL > 0 || e.Expiry.Keep) && e.Kind != Put && e.Kind != Add:
		return invalid("only a put or an add can set or keep a TTL")
	case e.IfAbsent && e.IfVersion != "":
		return invalid("a write cannot have both an if-absent and an if-version condition")
	case e.Conditional() && e.Kind == Add:
		return invalid("counter updates cannot be conditional")
	}
	if _, err := keyindex.ParseVersion(e.IfVersion); err != nil {
		return invalid("%w", err)
	}
	return e.checkHeaders()
}

func (e *Effect) checkHeaders() error {
	if n := e.headerBytes(); len(e.Headers) > record.MaxHeaders || n > record.MaxHeaderBytes {
		return status.New(status.RecordTooLarge, "a record must have at most %d headers of %d bytes in total, got %d of %d bytes",
			record.MaxHeaders, record.MaxHeaderBytes, len(e.Headers), n)
	}
	for _, h := range e.Headers {
		if !utf8.ValidString(h.Key) {
			return status.New(status.InvalidArgument, "header name %q is not valid UTF-8", h.Key)
		}
	}
	return nil
}
