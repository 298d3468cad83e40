package client

import (
	"context"
	"sync"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// keyChange describes a write to a cache or counter key, excluding options.
type keyChange struct {
	topic      string
	key, value []byte
	how        quirev1.WriteKeyRequest_Change
	delta      int64
}

// keyWrite holds the request and response of a key write. It is pooled to avoid allocations.
type keyWrite struct {
	options  put
	request  quirev1.WriteKeyRequest
	number   quirev1.WriteNumber
	response quirev1.WriteKeyResponse
}

var spareKeyWrites = sync.Pool{New: func() any { return new(keyWrite) }}

// writeKey applies change and returns the key's new version and, for a counter, its sum.
func (c *Client) writeKey(ctx context.Context, change keyChange, opts []WriteOption) (version string, sum int64, err error) {
	w := spareKeyWrites.Get().(*keyWrite)
	defer func() {
		*w = keyWrite{}
		spareKeyWrites.Put(w)
	}()
	m := &w.request
	m.Topic, m.Key, m.Change, m.Delta, w.options.m = change.topic, change.key, change.how, change.delta, m
	for _, o := range opts {
		o(&w.options)
	}
	if w.options.err != nil {
		return "", 0, w.options.err
	}
	named := m.Number
	if named != nil && m.MessageId != nil {
		return "", 0, invalid("options MessageID and Sequence cannot be combined")
	}
	err = c.write(ctx, m.Topic, 1, func(as *batch.Producer) (call, error) {
		if m.Number = named; named == nil && m.MessageId == nil && as != nil {
			w.number = quirev1.WriteNumber{Producer: as.ID[:], Session: as.Session, Sequence: as.First, Floor: as.Floor}
			m.Number = &w.number
		}
		call := newCall(m, &w.response, "writing to %s; the change may have been made")
		call.payload, call.topic, call.conditionFinal = change.value, m.Topic, m.IfVersion != ""
		return call, nil
	})
	c.reportShortWindow(m.Topic, w.response.ShortWindowUs)
	return w.response.Version, w.response.Sum, err
}
