package kv

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// This file forwards reads and scans to a remote leader, and handles them there.

// readRemote reads the batch's next key from the remote leader, in a request of its own. If it gets no result
// and returns no error, the caller must retry.
func (k *Store) readRemote(ctx context.Context, r *topics.Range, to ident.StoreID, b *ReadBatch) error {
	var res peerpb.KeyValue
	_, err := k.manager.Cluster().Call(ctx, to, peer.Small, membership.TypeReadKey, &peerpb.ReadKeyRequest{
		Topic: topicIDBytes(r), Range: uint64(r.ID()), Key: b.Keys[b.Read].Key, Version: b.version.String(), By: uint32(b.By),
	}, &res)
	if err != nil {
		return k.backOffIfTransient(ctx, r, err)
	}
	v := valueFromPB(&res)
	b.add(new(v.state()))
	return nil
}

func (k *Store) scanRemote(ctx context.Context, r *topics.Range, to ident.StoreID, q *KeyScan) (page KeyPage, ok bool, err error) {
	var res peerpb.ScanKeysResponse
	_, err = k.manager.Cluster().Call(ctx, to, peer.Bulk, membership.TypeScanKeys,
		&peerpb.ScanKeysRequest{Topic: topicIDBytes(r), Range: uint64(r.ID()), Prefix: q.Prefix, After: q.After, Limit: uint32(q.Limit), KeysOnly: q.KeysOnly}, &res)
	if err != nil {
		return page, false, k.backOffIfTransient(ctx, r, err)
	}
	page.Next = res.Next
	for _, m := range res.Items {
		page.Items = append(page.Items, valueFromPB(m))
	}
	return page, true, nil
}

// backOffIfTransient waits for one retry interval if err may go away with a new leader, and returns nil so that
// the caller retries. Other errors are returned unchanged.
func (k *Store) backOffIfTransient(ctx context.Context, r *topics.Range, err error) error {
	switch status.CodeOf(err) {
	case status.Unavailable, status.Unknown, status.Timeout:
		return r.WaitForChange(ctx, nil)
	}
	return err
}

// topicIDBytes returns the ID of the range's topic in the form used in peer messages.
func topicIDBytes(r *topics.Range) []byte {
	id := r.Topic().ID()
	return id[:]
}

// HandlePeerRequest handles a key read or scan from another broker, asynchronously. It returns false for other
// message types. Requests are never forwarded a second time.
func (k *Store) HandlePeerRequest(m *peer.Message, answer func(peer.Message, error)) bool {
	var serve func(context.Context) (wire.Message, error)
	switch m.Type {
	case membership.TypeReadKeys:
		k.handleReads(m, answer)
		return true
	case membership.TypeReadKey:
		serve = func(ctx context.Context) (wire.Message, error) {
			var q peerpb.ReadKeyRequest
			if err := q.UnmarshalVT(m.Body); err != nil {
				return nil, err
			}
			return k.handleRead(ctx, &q)
		}
	case membership.TypeScanKeys:
		serve = func(ctx context.Context) (wire.Message, error) {
			var q peerpb.ScanKeysRequest
			if err := q.UnmarshalVT(m.Body); err != nil {
				return nil, err
			}
			return k.handleScan(ctx, &q)
		}
	default:
		return false
	}
	k.manager.RespondAsync(k.manager.Context(), m, answer, func(ctx context.Context) (wire.Message, []byte, error) {
		res, err := serve(ctx)
		return res, nil, err
	})
	return true
}

func (k *Store) handleRead(ctx context.Context, q *peerpb.ReadKeyRequest) (wire.Message, error) {
	r, err := k.manager.ActiveRange(q.Topic, q.Range)
	if err != nil {
		return nil, err
	}
	version, err := leader.ParseVersion(q.Version)
	if err != nil {
		return nil, err
	}
	b := &ReadBatch{Keys: []Lookup{{Key: q.Key}}, By: topics.Freshness(q.By), version: version, written: true}
	b.reset(r.Topic())
	err = k.readAsLeader(ctx, r, b)
	return valueToPB(new(keyValueOf(q.Key, &b.Keys[0].Value))), err
}

func (k *Store) handleScan(ctx context.Context, q *peerpb.ScanKeysRequest) (wire.Message, error) {
	r, err := k.manager.ActiveRange(q.Topic, q.Range)
	if err != nil {
		return nil, err
	}
	for r.IsLedLocally() {
		page, ok, err := k.scanLocal(ctx, r, &KeyScan{Prefix: q.Prefix, After: q.After, Limit: int(q.Limit), KeysOnly: q.KeysOnly})
		if !ok && err == nil {
			continue
		}
		out := &peerpb.ScanKeysResponse{Next: page.Next}
		for i := range page.Items {
			out.Items = append(out.Items, valueToPB(&page.Items[i]))
		}
		return out, err
	}
	return nil, leader.ErrNotLeader
}

func valueToPB(v *KeyValue) *peerpb.KeyValue {
	return &peerpb.KeyValue{
		Key: v.Key, Found: v.Found, Value: v.Value, Sum: v.Sum, Version: v.Version, ExpiryUs: int64(v.Expiry), WrittenUs: int64(v.Written),
		Size: v.Size,
	}
}

func valueFromPB(m *peerpb.KeyValue) KeyValue {
	return KeyValue{
		Key: m.Key, Found: m.Found, Value: m.Value, Sum: m.Sum, Version: m.Version,
		Expiry: ident.Timestamp(m.ExpiryUs), Written: ident.Timestamp(m.WrittenUs), Size: m.Size,
	}
}
