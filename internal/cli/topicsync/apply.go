package topicsync

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/topicfile"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/status"
)

// Apply makes the changes of a plan, stage by stage, and returns those that it has made, in the plan's order. After an
// error it starts no further change, but waits for those in flight, so that their outcome is known.
func (s Syncer) Apply(ctx context.Context, plan *topicfile.Plan) (made []topicfile.Change, err error) {
	done := make([]bool, len(plan.Changes))
	for stage := topicfile.Unverified; stage <= topicfile.Destructive && err == nil; stage++ {
		err = s.applyStage(ctx, plan.Changes, stage, done)
	}
	for i := range plan.Changes {
		if done[i] {
			made = append(made, plan.Changes[i])
		}
	}
	return made, err
}

func (s Syncer) applyStage(ctx context.Context, changes []topicfile.Change, stage topicfile.Stage, done []bool) error {
	var requests errgroup.Group
	var failed atomic.Bool
	if requests.SetLimit(concurrency); stage == topicfile.Unverified {
		requests.SetLimit(1) // a rejection should stop the others
	}
	for i := range changes {
		c := &changes[i]
		if c.Stage != stage {
			continue
		}
		requests.Go(func() error {
			if failed.Load() {
				return nil
			}
			if err := s.apply(ctx, c); err != nil {
				failed.Store(true)
				return c.Explain(err)
			}
			done[i] = true
			return nil
		})
	}
	return requests.Wait()
}

func (s Syncer) apply(ctx context.Context, c *topicfile.Change) (err error) {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	switch values := c.Values(); {
	case c.Queue != "":
		if len(values) == 0 { // a queue is created by its first request
			values = queuesettings.Shown(queuesettings.Default())
		}
		_, err = s.Client.Queue(c.Topic, c.Queue).Alter(ctx, values)
	case c.Create:
		err = s.create(ctx, c)
	default:
		_, err = s.Client.Admin().AlterTopic(ctx, c.Topic, values)
	}
	return err
}

// create creates a topic. It succeeds if a concurrent run has created the same topic. It does not adapt a different
// one, because that could delete records without the user's consent.
func (s Syncer) create(ctx context.Context, c *topicfile.Change) error {
	_, err := s.Client.Admin().CreateTopic(ctx, c.Topic, client.TopicConfig{Type: c.Type.String(), Settings: c.Values()})
	if status.CodeOf(err) != status.TopicExists {
		return err
	}
	d, err := s.Client.Admin().DescribeTopic(ctx, c.Topic)
	if err != nil {
		return err
	}
	found, err := topicOf(d.Topic)
	if err != nil {
		return err
	}
	if want, _ := catalog.ParseSettings(c.Values()); found.Type != c.Type || found.Settings != want {
		return status.New(status.TopicExists, "another client has just created it with other settings")
	}
	return nil
}
