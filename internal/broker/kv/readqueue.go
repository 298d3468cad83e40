package kv

import (
	"context"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// This file combines the reads for a remote leader, and handles them there. A read joins only a request that
// is sent after the read began, so it stays linearizable.

// Limits of the requests for one range.
const (
	maxReadsInFlight = 2
	maxRequestKeys   = 1024
)

// addRead queues a batch whose next key is in the queue's range.
func (q *rangeQueues) addRead(b *ReadBatch) {
	q.mu.Lock()
	q.reads = append(q.reads, b)
	send := q.reading < maxReadsInFlight
	if send {
		q.reading++
	}
	q.mu.Unlock()
	if send && !q.store.held.add(q) {
		q.sendReads()
	}
}

// heldReads tracks the running calls of CombineReads, and the queues that wait for one of them to end.
type heldReads struct {
	mu     sync.Mutex
	calls  int
	queues []*rangeQueues
}

// CombineReads calls f, which must not block. Reads for a remote leader that begin in the meantime are sent once f, or
// that of a concurrent call, has returned. They then complete together, so writes that depend on them share a commit.
func (k *Store) CombineReads(f func()) {
	h := &k.held
	h.mu.Lock()
	h.calls++
	h.mu.Unlock()
	f()
	h.mu.Lock()
	h.calls--
	queues := h.queues
	h.queues = nil
	h.mu.Unlock()
	for _, q := range queues {
		q.sendReads()
	}
}

// add reports whether a call of CombineReads will call q.sendReads.
func (h *heldReads) add(q *rangeQueues) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.calls > 0 {
		h.queues = append(h.queues, q)
	}
	return h.calls > 0
}

// sendReads sends the queued reads in one request, or gives up the caller's share of q.reading.
func (q *rangeQueues) sendReads() {
	req := peerpb.ReadKeysRequest{Topic: topicIDBytes(q.r), Range: uint64(q.r.ID())}
	var counts []int
	q.mu.Lock()
	for _, b := range q.reads {
		n := 0
		for _, l := range b.Keys[b.Read:] {
			if len(req.Keys) == maxRequestKeys || n > 0 && b.topic.ActiveRange(keyspace.PositionOf(l.Key)) != q.r {
				break
			}
			req.Keys, req.NoValue, n = append(req.Keys, l.Key), append(req.NoValue, l.NoValue), n+1
		}
		if n == 0 {
			break
		}
		counts, req.Written = append(counts, n), req.Written || b.written
	}
	batches := slices.Clone(q.reads[:len(counts)])
	if q.reads = slices.Delete(q.reads, 0, len(counts)); len(counts) == 0 {
		q.reading--
	}
	q.mu.Unlock()
	if len(counts) == 0 {
		return
	}
	done := func(m peer.Message, err error) {
		q.completeReads(batches, counts, m.Body, err)
		q.sendReads()
	}
	body, err := membership.Marshal(&req)
	if err != nil {
		done(peer.Message{}, err)
		return
	}
	q.store.manager.Cluster().Start(q.r.RemoteLeader(), peer.Small, peer.Message{Type: membership.TypeReadKeys, Body: body}, done)
}

// completeReads distributes a response, which may cover only a prefix of the request. After an error, each batch
// continues by itself, with retries.
func (q *rangeQueues) completeReads(batches []*ReadBatch, counts []int, body []byte, err error) {
	var res peerpb.ReadKeysResponse
	failed := err != nil || res.UnmarshalVT(body) != nil || len(res.Values) == 0
	values, now := res.Values, q.store.manager.Elapsed()
	for i, b := range batches {
		if failed {
			q.store.readInBackground(b)
			continue
		}
		own := values[:min(counts[i], len(values))]
		values = values[len(own):]
		for _, m := range own {
			if b.began = now; !b.finished() {
				b.add(&cache.Value{
					Found: m.Found, Version: keyindex.Version{Epoch: ident.Epoch(m.Epoch), Offset: ident.Offset(m.Offset)},
					Bytes: m.Value, Sum: m.Sum, Expiry: ident.Timestamp(m.ExpiryUs), Written: ident.Timestamp(m.WrittenUs),
				})
			}
		}
		if q.store.readMemory(b) {
			b.Done()
		} else {
			q.store.continueRead(b)
		}
	}
}

// handleReads answers a combined request, inline if its keys are in memory.
func (k *Store) handleReads(m *peer.Message, answer func(peer.Message, error)) {
	var q peerpb.ReadKeysRequest
	err := q.UnmarshalVT(m.Body)
	if err == nil && (len(q.Keys) == 0 || len(q.Keys) != len(q.NoValue)) {
		err = status.New(status.ProtocolViolation, "a read request has %d keys and %d flags", len(q.Keys), len(q.NoValue))
	}
	var r *topics.Range
	if err == nil {
		r, err = k.manager.ActiveRange(q.Topic, q.Range)
	}
	if err != nil {
		answer(peer.Message{}, err)
		return
	}
	b := &ReadBatch{Keys: make([]Lookup, len(q.Keys)), written: q.Written}
	for i := range b.Keys {
		b.Keys[i].Key, b.Keys[i].NoValue = q.Keys[i], q.NoValue[i]
	}
	if b.reset(r.Topic()); k.readMemory(b) {
		body, err := membership.Marshal(readResponse(b))
		answer(peer.Message{Type: m.Type, Body: body}, err)
		return
	}
	k.manager.RespondAsync(k.manager.Context(), m, answer, func(ctx context.Context) (wire.Message, []byte, error) {
		ctx, cancel := context.WithTimeoutCause(ctx, topics.LeaderReadTimeout, leader.ErrNoLeader)
		defer cancel()
		if err := k.readAsLeader(ctx, r, b); b.Read == 0 {
			return nil, nil, err
		}
		return readResponse(b), nil, nil
	})
}

// readAsLeader reads keys for another broker as long as they belong to a locally led range.
func (k *Store) readAsLeader(ctx context.Context, r *topics.Range, b *ReadBatch) error {
	for !b.finished() {
		if !r.IsLedLocally() || b.next() != r {
			return leader.ErrNotLeader
		}
		if err := k.readLocal(ctx, r, b); err != nil {
			return err
		}
	}
	return nil
}

func readResponse(b *ReadBatch) *peerpb.ReadKeysResponse {
	all, res := make([]peerpb.KeyState, b.Read), &peerpb.ReadKeysResponse{Values: make([]*peerpb.KeyState, b.Read)}
	for i := range all {
		v, m := &b.Keys[i], &all[i]
		m.Found, m.Epoch, m.Offset, m.Value, m.Sum = v.Found, uint64(v.Version.Epoch), uint64(v.Version.Offset), v.Bytes, v.Sum
		m.ExpiryUs, m.WrittenUs, res.Values[i] = int64(v.Expiry), int64(v.Written), m
	}
	return res
}
