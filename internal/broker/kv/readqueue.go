package kv

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/inflight"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
)

// This file batches concurrent key reads into one request to a remote leader, and handles such requests on the
// leader. A read is only added to a request that has not been sent yet, so it stays linearizable.

// maxRequestKeys limits the keys of one request.
const maxRequestKeys = 1024

// readLimits applies to the requests that this broker has in flight to the leader of one range.
var readLimits = inflight.Limits{Free: 2, Spacing: 500 * time.Microsecond, MaxRequests: 64, MaxBytes: 2 * maxReadBytes}

// readQueue combines the reads for the remote leader of one range.
type readQueue struct {
	sender
	batches []*ReadBatch
	// held is set while the queue is listed in heldReads.
	held bool
}

// add queues a batch whose next key is in the queue's range.
func (q *readQueue) add(b *ReadBatch) {
	q.mu.Lock()
	q.batches = append(q.batches, b)
	q.held = q.held || q.store.held.add(q)
	held := q.held
	q.mu.Unlock()
	if !held {
		q.send()
	}
}

// heldReads delays remote reads while CombineReads is running. It counts the running calls and lists the queues
// whose reads are sent when one of those calls returns.
type heldReads struct {
	mu     sync.Mutex
	calls  int
	queues []*readQueue
}

// CombineReads calls f, which must not block, and holds back reads for remote leaders while f runs. They are
// sent when this call or a concurrent call of CombineReads ends. Batched this way, the reads complete together,
// so writes that depend on them share a commit.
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
		q.mu.Lock()
		q.held = false
		q.mu.Unlock()
		q.send()
	}
}

// add postpones q's reads until a running CombineReads ends, and returns true. If none is running, it returns
// false and the caller must send the reads.
func (h *heldReads) add(q *readQueue) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.calls > 0 {
		h.queues = append(h.queues, q)
	}
	return h.calls > 0
}

// send sends the requests that are ready.
func (q *readQueue) send() {
	for r := q.nextRequest(); r != nil; r = q.nextRequest() {
		done := func(m peer.Message, err error) {
			now := q.now()
			q.complete(r.batches, r.counts, &m, err)
			q.mu.Lock()
			q.window.Finish(now, r.request, len(m.Body)+len(m.Payload))
			q.mu.Unlock()
			q.send()
		}
		if err := rpc.ReadKeys.Start(q.store.rpc, q.r.RemoteLeader(), &r.message, nil, done); err != nil {
			done(peer.Message{}, err)
		}
	}
}

// readRequest is a request for counts[i] consecutive keys of each batches[i].
type readRequest struct {
	message peerpb.ReadKeysRequest
	batches []*ReadBatch
	counts  []int
	request inflight.Request
}

// nextRequest dequeues as many reads as fit into one request. It returns nil if there are none, or if they must wait.
func (q *readQueue) nextRequest() *readRequest {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.batches) == 0 || !q.ready(false) {
		return nil
	}
	r := &readRequest{message: peerpb.ReadKeysRequest{Topic: topicIDBytes(q.r), Range: uint64(q.r.ID())}}
	req := &r.message
	for _, b := range q.batches {
		n := 0
		for i := b.Read; i < len(b.Keys); i++ {
			l := &b.Keys[i]
			if len(req.KeySizes) == maxRequestKeys || n > 0 && b.topic.ActiveRange(keyspace.PositionOf(l.Key)) != q.r {
				break
			}
			addKey(req, l)
			n++
		}
		if n == 0 {
			break
		}
		r.counts, req.Written = append(r.counts, n), req.Written || b.written
	}
	r.batches, r.request = slices.Clone(q.batches[:len(r.counts)]), q.window.Start(q.now(), len(req.Keys))
	q.batches = slices.Delete(q.batches, 0, len(r.counts))
	return r
}

// complete copies the results in a leader's response to the batches that made up the request. The response
// may cover only the first keys. After an error, each batch is retried separately.
func (q *readQueue) complete(batches []*ReadBatch, counts []int, m *peer.Message, err error) {
	var results readResults
	if err == nil {
		err = results.decode(m)
	}
	now := q.store.manager.Elapsed()
	for i, b := range batches {
		if err != nil {
			q.store.readInBackground(b)
			continue
		}
		for n := range min(counts[i], results.left()) {
			v := results.next()
			if b.began = now; !b.finished() {
				b.add(&v)
				b.Keys[b.Read-1].WithPrevious = n > 0 && results.res.Snapshot
			}
		}
		if q.store.readMemory(b) {
			b.Done()
		} else {
			q.store.continueRead(b)
		}
	}
}

// handleReads answers a batch of key reads from another broker. It responds on the calling goroutine if the
// values are in memory.
func (k *Store) handleReads(m peer.Message, reply rpc.Reply) {
	var q peerpb.ReadKeysRequest
	keys, err := decodeReadRequest(m.Body, &q)
	var r *topics.Range
	if err == nil {
		r, err = k.manager.ActiveRange(q.Topic, q.Range)
	}
	if err != nil {
		reply.Fail(err)
		return
	}
	b := &ReadBatch{Keys: keys, written: q.Written}
	if b.reset(r.Topic()); k.readMemory(b) {
		reply.Send(readResponse(b.Keys[:b.Read]))
		return
	}
	reply.Go(func(ctx context.Context) (rpc.Message, []byte, error) {
		ctx, cancel := context.WithTimeoutCause(ctx, topics.LeaderReadTimeout, leader.ErrNoLeader)
		defer cancel()
		if err := k.readAsLeader(ctx, r, b); b.Read == 0 {
			return nil, nil, err
		}
		res, payload := readResponse(b.Keys[:b.Read])
		return res, payload, nil
	})
}

// readResponse returns the response for finished lookups, and the payload that holds their values.
func readResponse(keys []Lookup) (*peerpb.ReadKeysResponse, []byte) {
	res, payload := encodeReadResults(keys)
	res.Snapshot = IsSnapshot(keys)
	return res, payload
}

// IsSnapshot reports whether consecutive keys of a ReadBatch, at least one, were all read at the same instant.
func IsSnapshot(keys []Lookup) bool {
	for i := range keys {
		if keys[i].Err != nil || i > 0 && !keys[i].WithPrevious {
			return false
		}
	}
	return true
}

// readAsLeader serves another broker's read request. It stops at the first key that is outside the range led by
// this broker.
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
