package topics

import (
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// This file lets one broker find out which topics were written to anywhere in the cluster, with one request per node
// instead of one per range.

const (
	// maxWrittenTopics limits the topics in one response. If there are more, the caller must assume that all were
	// written to.
	maxWrittenTopics = 2000
	// writtenTimeout is how long WriteWatcher waits for a node.
	writtenTimeout = time.Second
)

// writeReports is a node's state of the responses that list its written topics.
type writeReports struct {
	b *Manager
	// pending is set if any topic may have unreported commits.
	pending atomic.Bool

	mu sync.Mutex
	// sequence is the number of the last response. It starts at a random value, so that a caller notices a restart.
	sequence uint64
}

// noteWrite records that this broker has committed records of the topic. It must be called before they are
// acknowledged. For a busy topic it costs two atomic loads.
func (t *Topic) noteWrite() {
	if !t.unreported.Load() {
		t.unreported.Store(true)
	}
	if pending := &t.b.writeReports.pending; !pending.Load() {
		pending.Store(true)
	}
}

// take returns the topics in which this broker has committed records since the last call.
func (w *writeReports) take() *peerpb.WrittenTopics {
	res := &peerpb.WrittenTopics{}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pending.Swap(false) {
		w.b.mu.RLock()
		for _, t := range w.b.topics {
			if t.unreported.Swap(false) {
				res.Topics = append(res.Topics, t.id[:])
			}
		}
		w.b.mu.RUnlock()
	}
	if w.sequence == 0 || len(res.Topics) > maxWrittenTopics {
		random := ident.NewIncarnation()
		w.sequence, res.Topics = binary.LittleEndian.Uint64(random[:]), nil
	}
	w.sequence++
	res.Sequence = w.sequence
	return res
}

// WriteWatcher tracks which topics are written to in the whole cluster. Only one should be polled at a time: two
// watchers take each other's results, and both then report that theirs are incomplete. It is not safe for concurrent use.
type WriteWatcher struct {
	b *Manager
	// sequences holds the number of each node's last response.
	sequences map[ident.StoreID]uint64
}

// NewWriteWatcher returns a WriteWatcher, whose first poll is incomplete.
func (b *Manager) NewWriteWatcher() *WriteWatcher { return &WriteWatcher{b: b} }

// Poll returns the topics with appends that were acknowledged since the previous poll. If complete is false, any topic
// may have been written to, for example because a node has restarted or did not respond.
func (w *WriteWatcher) Poll(ctx context.Context) (written []ident.TopicID, complete bool) {
	responses, complete := w.askWritten(ctx)
	complete = complete && len(responses) == len(w.sequences)
	sequences := make(map[ident.StoreID]uint64, len(responses))
	for store, res := range responses {
		before, known := w.sequences[store]
		sequences[store], complete = res.Sequence, complete && known && res.Sequence == before+1
		for _, id := range res.Topics {
			written = append(written, membership.StoreOf(id))
		}
	}
	w.sequences = sequences
	return written, complete
}

// askWritten calls writeReports.take on every node that is not permanently lost, and reports whether all have responded.
func (w *WriteWatcher) askWritten(ctx context.Context) (responses map[ident.StoreID]*peerpb.WrittenTopics, all bool) {
	b := w.b
	responses = map[ident.StoreID]*peerpb.WrittenTopics{b.owner.Store: b.writeReports.take()}
	if b.cluster == nil {
		return responses, true
	}
	ctx, cancel := context.WithTimeout(ctx, writtenTimeout)
	defer cancel()
	var mu sync.Mutex
	var calls sync.WaitGroup
	asked := 1
	for _, n := range b.Nodes() {
		if n.Store == b.owner.Store || n.Lost {
			continue
		}
		if asked++; !b.members.Alive(n.Store) {
			continue
		}
		calls.Go(func() {
			if res, err := rpc.WrittenTopics.Call(ctx, b.rpc, n.Store, &peerpb.Done{}); err == nil {
				mu.Lock()
				defer mu.Unlock()
				responses[n.Store] = res
			}
		})
	}
	calls.Wait()
	return responses, len(responses) == asked
}
