package leader

import (
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// CheckEffect returns an error if an effect that has passed outbox.Check is not valid for topic t. It rejects topics
// that can lose acknowledged writes, because a transaction's outbox entry is deleted once its effects are acknowledged.
func CheckEffect(t *catalog.Topic, e *outbox.Effect) error {
	name, s := t.Name.Short(), &t.Settings
	switch {
	case s.Ack == catalog.AckPrimary || s.Fsync != catalog.FsyncAlways:
		return status.New(status.NotSupported,
			"topic %q has ack=%v and fsync=%v, so it can lose writes: transactions require ack=quorum and fsync=always", name, s.Ack, s.Fsync)
	case e.Kind != outbox.Append:
		w := KeyWriteOf(e)
		return w.Check(t.Type, s)
	case t.Type != catalog.Log:
		return status.New(status.WrongTopicType, "topic %q is a %v topic, but a transaction can append only to a log", name, t.Type)
	case s.Compact && e.Key == nil:
		return status.New(status.InvalidArgument, "topic %q is compacted, so a record must have a key", name)
	case uint64(len(e.Value)) > s.MaxValueBytes:
		return status.New(status.RecordTooLarge, "value must be at most %d bytes, got %d", s.MaxValueBytes, len(e.Value))
	case e.Conditional() && !s.KeyIndex:
		return status.New(status.NoKeyIndex, "topic %q has no key index, which conditional appends require", name)
	}
	return nil
}

// supportsEffect reports whether the ranges of topic t have the state that effects of this kind need.
func supportsEffect(t *catalog.Topic, kind outbox.Kind) bool {
	if kind == outbox.Append {
		return t.Type == catalog.Log
	}
	return t.ReadByKey()
}
