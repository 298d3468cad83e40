package topics

import (
	"context"
	"math"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// This file forwards key operations to a remote leader, and handles them there.

// ValueStore supplies the current values of keys to operations that must read a value before they write.
type ValueStore interface {
	// GetCached and PutCached look up and add a key's value in the broker's cache of committed values. They
	// must not block; see leader.Values.
	GetCached(t *Topic, key []byte, v *cache.Value) bool
	PutCached(t *Topic, key []byte, v *cache.Value)
	// LoadValues reads the current values of keys from the log. Each leader.Load identifies one record, and
	// receives the result in its Value field.
	LoadValues(context.Context, *Range, []leader.Load) error
}

// topicValues implements leader.Values for one topic.
type topicValues struct{ t *Topic }

func (v topicValues) Get(key []byte, into *cache.Value) bool {
	return v.t.b.cfg.Values.GetCached(v.t, key, into)
}

func (v topicValues) Put(key []byte, value *cache.Value) { v.t.b.cfg.Values.PutCached(v.t, key, value) }

// loadValues reads from the log the current values that an append's key operations depend on, and then resubmits the
// append. It rejects the append if the read fails or times out. An append without Loads was deferred because a failed
// atomic group has reserved one of its keys, and is resubmitted after a pause.
func (r *Range) loadValues(a leader.Append) {
	left := time.Duration(a.Began.Add(leader.AppendTimeout) - r.b.replicas.Now())
	ctx, cancel := context.WithTimeoutCause(r.b.ctx, left, leader.ErrNoLeader)
	defer cancel()
	err := error(status.New(status.Overloaded, "timed out reading the key's current value"))
	if len(a.Loads) == 0 {
		tasks.Pause(ctx, leader.ClaimPollInterval)
	}
	if left > 0 {
		err = r.b.cfg.Values.LoadValues(ctx, r, a.Loads)
	}
	if err != nil {
		r.b.RejectAppend(&a, err)
		return
	}
	r.t.Append(a)
}

// keyRequest encodes an append's key operations for forwarding.
func (r *Range) keyRequest(a *leader.Append) (*rpc.Ordered, wire.Message) {
	ops, list := make([]peerpb.WriteKeyRequest, len(a.Ops)), make([]*peerpb.WriteKeyRequest, len(a.Ops))
	for i := range ops {
		list[i] = &ops[i]
		encodeKeyOp(list[i], &a.Ops[i])
	}
	first := list[0]
	first.Topic, first.Range = r.t.id[:], uint64(r.id)
	if n := a.Producer(); n != nil {
		first.Producer, first.Session, first.Sequence, first.Floor = n.ID[:], n.Session, n.First, n.Floor
	}
	if a.Single {
		return rpc.WriteKey, first
	}
	return rpc.WriteKeys, &peerpb.WriteKeysRequest{Operations: list}
}

// handleKeyWrites handles one key write, or a batch of key operations, forwarded by another broker.
func (s peerServer) handleKeyWrites(m peer.Message, reply rpc.Reply) {
	var q peerpb.WriteKeysRequest
	typ, req := m.Type, wire.Message(&q)
	if typ == rpc.WriteKey.Number {
		q.Operations = []*peerpb.WriteKeyRequest{{}}
		req = q.Operations[0]
	}
	err := req.UnmarshalVT(m.Body)
	if n := len(q.Operations); err == nil && (n == 0 || n > leader.MaxAtomicOps) {
		err = status.New(status.ProtocolViolation, "a request must have between 1 and %d key operations, got %d", leader.MaxAtomicOps, n)
	}
	var r *Range
	var ops []leader.KeyWrite
	if err == nil {
		r, err = s.b.ActiveRange(q.Operations[0].Topic, q.Operations[0].Range)
	}
	if err == nil {
		ops, err = r.parseKeyOps(q.Operations)
	}
	if err != nil {
		reply.Fail(err)
		return
	}
	a := leader.KeyAppendOf(ops, ops[0].Number, s.b.replicas.Now(), func(res leader.Result, err error) {
		if err != nil {
			reply.Fail(err)
			return
		}
		reply.Send(keyResponse(typ, &res), nil)
	})
	a.Single = typ == rpc.WriteKey.Number
	if err = r.SubmitFromPeer(a); err != nil {
		s.b.RejectAppend(&a, err)
	}
}

func (r *Range) parseKeyOps(list []*peerpb.WriteKeyRequest) ([]leader.KeyWrite, error) {
	ops, info, name := make([]leader.KeyWrite, len(list)), r.t.Info(), r.t.Name()
	// Skip the value size check here, because the sender may have a different view of the topic's limit. The
	// leader checks each operation itself, so an oversized value does not fail the whole batch.
	unlimited := catalog.Settings{MaxValueBytes: math.MaxUint64, KeyIndex: info.Settings.KeyIndex}
	for i, q := range list {
		ops[i] = decodeKeyOp(q, name)
		if err := ops[i].Check(info.Type, &unlimited); err != nil {
			return nil, err
		}
	}
	return ops, nil
}

// keyResponse encodes the result of forwarded key operations, in the response format that matches the request's
// message type.
func keyResponse(typ peer.Type, res *leader.Result) wire.Message {
	all := make([]peerpb.WriteKeyResponse, max(len(res.Keys), 1))
	list := make([]*peerpb.WriteKeyResponse, len(res.Keys))
	for i := range res.Keys {
		out, m := &res.Keys[i], &all[i]
		m.Epoch, m.Offset, m.Sum, m.Repeated = uint64(out.Version.Epoch), uint64(out.Version.Offset), out.Sum, out.Duplicate
		m.Found, m.Existed, m.Value, m.ExpiryUs, m.Stored = out.Found, out.Existed, out.Bytes, int64(out.Expiry), uint32(out.Stored)
		if out.Err != nil {
			m.Code, m.Message, m.Reason = string(status.CodeOf(out.Err)), out.Err.Error(), string(status.ReasonOf(out.Err))
		}
		list[i] = m
	}
	if all[0].ShortWindowUs = res.ShortWindow.Microseconds(); typ == rpc.WriteKey.Number {
		return &all[0]
	}
	return &peerpb.WriteKeysResponse{Outcomes: list, Ambiguous: res.Ambiguous}
}

// parseKeyResponse decodes the response to forwarded key operations.
func parseKeyResponse(a *leader.Append, typ peer.Type, body []byte) (res leader.Result, err error) {
	var all peerpb.WriteKeysResponse
	into := wire.Message(&all)
	if typ == rpc.WriteKey.Number {
		all.Outcomes = []*peerpb.WriteKeyResponse{{}}
		into = all.Outcomes[0]
	}
	if err := into.UnmarshalVT(body); err != nil {
		return res, err
	}
	if n := len(all.Outcomes); n == 0 || n > len(a.Ops) {
		return res, status.New(status.Unknown, "the leader returned %d outcomes for %d key operations", n, len(a.Ops))
	}
	res.Keys, res.ShortWindow = make([]leader.KeyOutcome, len(all.Outcomes)), time.Duration(all.Outcomes[0].ShortWindowUs)*time.Microsecond
	res.Ambiguous = all.Ambiguous
	for i, m := range all.Outcomes {
		out := &res.Keys[i]
		out.Version, out.Sum, out.Duplicate = keyindex.Version{Epoch: ident.Epoch(m.Epoch), Offset: ident.Offset(m.Offset)}, m.Sum, m.Repeated
		out.Found, out.Existed, out.Bytes, out.Expiry, out.Stored = m.Found, m.Existed, m.Value, ident.Timestamp(m.ExpiryUs), int(m.Stored)
		if m.Code != "" {
			out.Err = leader.CanonicalError(receivedError(m.Code, m.Message, m.Reason))
		}
	}
	return res, nil
}
