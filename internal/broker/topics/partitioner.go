package topics

import (
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// predecessorCache remembers the idempotent batches that this broker has divided among partitions. It is safe for concurrent use.
type predecessorCache struct {
	mu    sync.Mutex
	known producers.Predecessors
}

func (c *predecessorCache) expire(now ident.Timestamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known.Expire(now)
}

// linkParts implements leader.Linker.
func (s *Sessions) linkParts(stream producers.Stream, h *batch.Producer, ends []producers.PartEnd) ([]uint64, bool) {
	now := s.b.clock.Timestamp()
	s.predecessors.mu.Lock()
	defer s.predecessors.mu.Unlock()
	return s.predecessors.known.Link(stream, h, ends, now)
}

// appendByPartitioner appends an idempotent batch to a topic that has one of Kafka's partitioners.
func (t *Topic) appendByPartitioner(state *topicState, a leader.Append) {
	p := *a.Producer()
	if !state.routes.PredatesPartitioner(&a) || producers.IsRandomID(p.ID) {
		t.appendPartitioned(state, &a)
		return
	}
	// The parts will have another producer ID, so the partitions could not tell that this session has been fenced. Checking that
	// takes a goroutine, in which the batch could overtake its predecessor.
	if p.Prev > p.Floor {
		t.b.RejectAppend(&a, status.New(status.OutOfOrder, "the partitioner has changed: sequence %d must have its outcome before %d is sent", p.Prev, p.First))
		return
	}
	t.b.continueAppend(&a, func() {
		if err := t.b.sessions.fenceRanges(t, p.ID, p.Session); err != nil {
			t.b.RejectAppend(&a, err)
			return
		}
		t.appendPartitioned(state, &a)
	})
}

func (t *Topic) appendPartitioned(state *topicState, a *leader.Append) {
	parts, err := state.routes.Partition(a, t.b.sessions.linkParts)
	if err != nil {
		t.b.RejectAppend(a, err)
	}
	for i := range parts {
		t.appendPart(state.activeRanges[parts[i].To], &parts[i].Append)
	}
}

// partitionerOf returns the name of a topic's partitioner, or "" if the topic has no partitions.
func partitionerOf(t *catalog.Topic) string {
	if !t.Partitioned() {
		return ""
	}
	return t.Settings.Partitioner.String()
}

// choosePartitions makes sure that all attempts of an idempotent batch are divided in the same way, or returns an error.
func (t *Topic) choosePartitions(a *leader.Append, req *ProduceRequest) error {
	state := t.state.Load()
	if err := checkResend(state.Info, req.EarlierPartitioner); err != nil {
		return err
	}
	return state.routes.FixGeneration(a, req.Generation, req.KeepGeneration)
}

// checkResend returns an error if a batch may have been stored under an earlier partitioner, which is "" if there is no doubt.
func checkResend(t *catalog.Topic, earlier string) error {
	if earlier == "" || earlier == partitionerOf(t) {
		return nil
	}
	return status.NewPermanent(status.Unknown, "the batch may have been stored before topic %s got partitioner=%v, and sending it again "+
		"could store it twice: check whether the topic has its records", t.Name.Short(), t.Settings.Partitioner)
}
