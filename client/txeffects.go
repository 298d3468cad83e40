package client

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
)

// Effect is one write of a transaction. See [Tx.Effects].
type Effect struct {
	// Kind is "append", "put", "delete" or "add".
	Kind  string
	Topic string
	// Record is the appended record. For the other kinds it has the key, and for a put the value.
	record.Record
	// Delta is the amount of an add.
	Delta int64
	// TTL is that of a put or add, or 0.
	TTL time.Duration
}

var effectKinds = map[quirev1.Effect_Kind]string{
	quirev1.Effect_KIND_APPEND: "append", quirev1.Effect_KIND_PUT: "put", quirev1.Effect_KIND_DELETE: "delete", quirev1.Effect_KIND_ADD: "add",
}

// Effects returns a copy of the effects in the order in which they were added, so that a test can check a handler without
// a broker.
func (tx *Tx) Effects() []Effect {
	if tx.Len() == 0 {
		return nil
	}
	var m quirev1.CommitRequest
	if err := m.UnmarshalVT(slices.Clone(tx.buf.payload)); err != nil {
		panic("quire: a transaction cannot decode its own effects: " + err.Error())
	}
	effects := make([]Effect, len(m.Effects))
	for i, e := range m.Effects {
		rec := record.Record{
			Key: e.Key, Value: e.Value, Deleted: e.Deleted,
			Time: optionalTime(e.TimeUs), NotBefore: optionalTime(e.NotBeforeUs), Expires: optionalTime(e.ExpiresUs),
		}
		for _, h := range e.Headers {
			rec.Headers = append(rec.Headers, record.Header{Key: h.Key, Value: h.Value})
		}
		effects[i] = Effect{effectKinds[e.Kind], tx.buf.topics[e.Target], rec, e.Delta, time.Duration(e.TtlUs) * time.Microsecond}
	}
	return effects
}

func optionalTime(micros *int64) time.Time {
	if micros == nil {
		return time.Time{}
	}
	return time.UnixMicro(*micros)
}
