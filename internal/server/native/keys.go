package native

import (
	"context"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// writeKey submits a key write to the broker without waiting for the result.
func (c *conn) writeKey(f wire.Frame, held int64) error {
	m, err := c.decoder.read(f)
	ok := false
	if err == nil {
		ok, err = c.register(f, uncancelable)
	}
	if !ok {
		c.produces.release(held)
		return err
	}
	c.adviseRoute(m)
	k := &keyChange{c: c, id: f.ID, held: held}
	w, err := keyWrite(m, f.Payload, &k.number)
	c.beginWrite()
	if err != nil {
		k.complete(api.KeyResult{}, err)
		return nil
	}
	c.session.Keys().Submit(c.stopping, w, k.complete)
	return nil
}

// keyChange is a key write in flight.
type keyChange struct {
	c        *conn
	id       uint64
	held     int64
	number   batch.Producer
	response quirev1.WriteKeyResponse
}

func (k *keyChange) complete(res api.KeyResult, err error) {
	k.response.Version, k.response.Sum = res.Version, res.Sum
	k.response.Repeated, k.response.ShortWindowUs = res.Repeated, uint64(res.ShortWindow.Microseconds())
	k.c.completeWrite(writeResult{wire.TypeWriteKeyRequest, k.id, k.held, &k.response, err})
}

// writeKeyDecoder holds the reusable memory for decoding a connection's WriteKeyRequests.
type writeKeyDecoder struct {
	request quirev1.WriteKeyRequest
	number  quirev1.WriteNumber
}

// read decodes f. The request is valid until the next call, but its key and strings may be retained.
func (c *writeKeyDecoder) read(f wire.Frame) (*quirev1.WriteKeyRequest, error) {
	c.number = quirev1.WriteNumber{Producer: c.number.Producer[:0]}
	c.request = quirev1.WriteKeyRequest{Number: &c.number}
	err := f.Unmarshal(&c.request)
	if c.number.SizeVT() == 0 {
		c.request.Number = nil
	}
	return &c.request, err
}

// keyWrite converts a request to an api.KeyWrite. The caller passes in the batch.Producer that will hold the
// write's producer ID and sequence number.
func keyWrite(m *quirev1.WriteKeyRequest, value []byte, number *batch.Producer) (api.KeyWrite, error) {
	w := api.KeyWrite{
		Topic: m.Topic, Key: keyOf(m.Key), Value: value, Delta: m.Delta,
		Expiry:    api.Expiry{TTL: api.TTL(min(m.TtlUs, maxTTL)), Keep: m.KeepTtl},
		Condition: api.Condition{IfAbsent: m.IfAbsent, IfVersion: m.IfVersion},
	}
	switch m.Change {
	case quirev1.WriteKeyRequest_CHANGE_UNSPECIFIED, quirev1.WriteKeyRequest_CHANGE_PUT:
	case quirev1.WriteKeyRequest_CHANGE_DELETE:
		w.Change = api.KeyDelete
	case quirev1.WriteKeyRequest_CHANGE_ADD:
		w.Change = api.KeyAdd
	case quirev1.WriteKeyRequest_CHANGE_TOUCH:
		w.Change = api.KeyTouch
	default:
		return w, status.New(status.NotSupported, "this broker does not support key operation %d: upgrade the broker", m.Change)
	}
	if len(m.MessageId) > 0 {
		if m.Number != nil {
			return w, status.New(status.InvalidArgument, "a write may have a message ID or a producer sequence, not both")
		}
		err := w.Identify(m.MessageId)
		return w, err
	}
	if n := m.Number; n != nil {
		id, err := producerOf(n.Producer)
		if err != nil {
			return w, err
		}
		*number = api.KeySequence(id, n.Session, n.Sequence, n.Floor)
		w.Number = number
	}
	return w, nil
}

// producerOf parses a producer ID.
func producerOf(b []byte) (id batch.ProducerID, err error) {
	if len(b) != len(id) {
		return id, status.New(status.InvalidArgument, "producer ID must be %d bytes, got %d", len(id), len(b))
	}
	return batch.ProducerID(b), nil
}

// maxTTL is 100 years, in microseconds.
const maxTTL = 100 * 365 * 24 * 3600 * 1_000_000

// keyOf converts a nil key to an empty one, because the wire encoding does not distinguish them.
func keyOf(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}

// readKey serves a key read inline if it needs no waiting, and otherwise starts a pendingRead.
func (c *conn) readKey(f wire.Frame) error {
	var m quirev1.ReadKeyRequest
	if err := f.Unmarshal(&m); err != nil {
		return err
	}
	c.adviseRoute(&m)
	id, q := f.ID, api.KeyRead{Topic: m.Topic, Key: m.Key, Version: m.Version, Sum: m.Sum, By: freshness(m.By)}
	reserve := func(n int) bool { return c.requests.get(id) == nil && c.responses.try(int64(n)) }
	if v, ok := c.session.Keys().TryRead(q, reserve); ok {
		answer, value := keyResponse(&v)
		err := c.out.stage(wire.TypeReadKeyResponse, id, answer, value, int64(len(v.Value)), nil)
		c.srv.metrics.ended(f.Type, err)
		if err != nil {
			c.sendError(id, err)
		}
		return nil
	}
	r := &pendingRead{c: c, id: id, query: q}
	r.cancel = r.abandon
	if ok, err := c.register(f, &r.request); !ok {
		return err
	}
	if !c.session.Keys().StartRead(q, r.complete) {
		r.block(c.tasks.Go, func(ctx context.Context) (api.KeyValue, int64, error) { return c.readReserved(ctx, q) })
	}
	return nil
}

func freshness(by quirev1.ReadBy) api.Freshness {
	switch by {
	case quirev1.ReadBy_READ_BY_QUORUM:
		return api.ByQuorum
	case quirev1.ReadBy_READ_BY_ANY:
		return api.Stale
	}
	return api.ByLease
}

// keyResponse returns the response message and payload for a key read.
func keyResponse(v *api.KeyValue) (*quirev1.ReadKeyResponse, [][]byte) {
	m := &quirev1.ReadKeyResponse{
		Found: v.Found, Version: v.Version, Sum: v.Sum, ExpiryUs: int64(v.Expiry), WrittenUs: int64(v.Written),
	}
	if len(v.Value) == 0 {
		return m, nil
	}
	return m, [][]byte{v.Value}
}

func keyPage(p *api.KeyPage) *quirev1.ScanKeysResponse {
	m := &quirev1.ScanKeysResponse{Next: p.Next}
	for i := range p.Items {
		v := &p.Items[i]
		m.Items = append(m.Items, &quirev1.KeyValue{
			Key: v.Key, Value: v.Value, Version: v.Version, ExpiryUs: int64(v.Expiry), WrittenUs: int64(v.Written), Sum: v.Sum,
		})
	}
	return m
}
