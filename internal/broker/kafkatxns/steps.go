package kafkatxns

import (
	"cmp"
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/status"
)

// send applies a step to all participants at once, and returns nil when it is durable in each. A participant that fails does not
// keep the step from the others, whose readers may be waiting.
func (s *Service) send(ctx context.Context, t kafkatxn.Txn, step kafkatxn.Step, to []kafkatxn.Participant) error {
	listed, groups := kafkatxn.SplitParticipants(to)
	outcomes := make(chan error, len(to))
	done := func(err error) { outcomes <- err }
	for _, g := range groups {
		s.cfg.Topics.SpawnOr(func() { done(s.cfg.StepGroup(ctx, g.Group, t, step)) }, func() { done(rpc.ErrClosed) })
	}
	partitions, first := s.openPartitions(ctx, listed)
	if len(partitions) > 0 {
		s.cfg.Topics.BatchWrites(func() {
			for _, p := range partitions {
				p.Step(t, step, done)
			}
		})
	}
	for range len(groups) + len(partitions) {
		select {
		case err := <-outcomes:
			first = cmp.Or(first, err)
		case <-ctx.Done():
			return topics.WaitError(ctx)
		}
	}
	return first
}

// openPartitions returns the partitions that it can find, and the first error. It omits those that no longer exist, so that a
// transaction outlives the deletion of a topic, as in Kafka.
func (s *Service) openPartitions(ctx context.Context, listed []kafkatxn.Participant) (opened []topics.Partition, first error) {
	opened = make([]topics.Partition, 0, len(listed))
	for id, run := range kafkatxn.ByTopic(listed) {
		t, err := s.openTopic(ctx, id)
		for i := 0; err == nil && i < len(run); i++ {
			var p topics.Partition
			if p, err = t.Partition(run[i].Partition); err == nil {
				opened = append(opened, p)
			}
		}
		if status.CodeOf(err) != status.TopicNotFound {
			first = cmp.Or(first, err)
		}
	}
	return opened, first
}

var errTopicDeleted = status.New(status.TopicNotFound, "the topic was deleted")

// openTopic returns topic_not_found only if the topic is certainly gone. If a stale catalog made a commit skip a partition, that
// partition would later find the entry finished, and abort its records.
func (s *Service) openTopic(ctx context.Context, id ident.TopicID) (*topics.Topic, error) {
	var info *catalog.Topic
	find := func(c *catalog.Catalog) { info, _ = c.Topic(id) }
	if s.cfg.Control.View(find); info == nil {
		if err := s.cfg.Control.Barrier(ctx); err != nil {
			return nil, err
		}
		if s.cfg.Control.View(find); info == nil {
			return nil, errTopicDeleted
		}
	}
	t, err := s.cfg.Topics.LookupName(info.Name)
	if err == nil && t.ID() != id {
		return nil, errTopicDeleted
	}
	return t, err
}
