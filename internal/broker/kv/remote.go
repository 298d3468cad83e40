package kv

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
)

// This file serves the reads and scans that other brokers send to a range's leader. They are never forwarded a second time.

func (k *Store) registerHandlers() {
	rpc.ReadKey.Handle(k.rpc, k.handleRead)
	rpc.ReadKeys.Handle(k.rpc, k.handleReads)
	rpc.ScanKeys.Handle(k.rpc, k.handleScan)
}

// topicIDBytes returns the ID of the range's topic in the form used in peer messages.
func topicIDBytes(r *topics.Range) []byte {
	id := r.Topic().ID()
	return id[:]
}

func (k *Store) handleRead(ctx context.Context, q *peerpb.ReadKeyRequest) (*peerpb.KeyValue, error) {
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

func (k *Store) handleScan(ctx context.Context, q *peerpb.ScanKeysRequest) (*peerpb.ScanKeysResponse, error) {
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
