package coordinator

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"

	"github.com/quirelog/quire/internal/broker/coordinator/queues"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/status"
)

// validate checks a request before it reaches its group or queue, because an invalid request must not create one. It
// therefore refuses a request with the trait Creates for which it has no case.
func (c *Coordinator) validate(ctx context.Context, m wire.Message) error {
	switch m := m.(type) {
	case *quirev1.ClaimRequest:
		return queues.CheckClaim(m)
	case *quirev1.SyncGroupRequest:
		return c.groups.CheckJoin(ctx, m)
	case *quirev1.AlterQueueRequest:
		return queues.CheckSettings(m.GetSettings().GetValues())
	case *quirev1.ReaderHistoryRequest:
		return c.requireHistory()
	case *quirev1.CommitRequest:
		return c.queues.CheckCommit(m)
	case *quirev1.JobRequest:
		return queues.CheckJob(m)
	case *quirev1.PeekQueueRequest, *quirev1.ListDeadLettersRequest, *quirev1.CountDeadReasonsRequest:
		return c.requireListing(m)
	case *quirev1.ResetGroupRequest, *quirev1.ResetQueueRequest:
		return nil // their only argument is a position: a new group resolves it first, and prepareReset does so for a queue
	}
	if wire.TraitsOf(m).Creates {
		return status.New(status.Internal, "a %T can create a group or queue, but is not validated", m)
	}
	return nil
}

// prepare validates a client's request, and completes it before it is sent to the coordinator.
func (c *Coordinator) prepare(ctx context.Context, s *session.Target, m wire.Message) error {
	if err := c.validate(ctx, m); err != nil {
		return err
	}
	switch m := m.(type) {
	case *quirev1.ResetGroupRequest:
		return c.checkCreation(ctx, s)
	case *quirev1.ResetQueueRequest:
		return c.prepareReset(ctx, s, m)
	case *quirev1.PreviewResetRequest:
		if !m.Purge {
			return c.checkCreation(ctx, s)
		}
		m.Start = &quirev1.Start{At: &quirev1.Start_End{End: true}}
	}
	return nil
}

// prepareReset gives the reset of a queue its ID and its position, and checks that the position is valid.
func (c *Coordinator) prepareReset(ctx context.Context, s *session.Target, reset *quirev1.ResetQueueRequest) error {
	// Give the reset a random ID, so that the coordinator recognizes this broker's retries of it.
	if reset.Id == 0 {
		var drawn [8]byte
		_, _ = rand.Read(drawn[:]) // never fails
		reset.Id = binary.LittleEndian.Uint64(drawn[:]) | 1
	}
	if reset.Purge {
		reset.Start = &quirev1.Start{At: &quirev1.Start_End{End: true}}
		return nil
	}
	if err := c.checkCreation(ctx, s); err != nil {
		return err
	}
	_, err := c.queues.ResolveReset(ctx, s.Topic, reset.Start)
	return err
}

// checkCreation sets s.Missing if the requested group or queue does not exist yet. It then returns an error if
// a new group would take the name of an existing queue, or the reverse.
func (c *Coordinator) checkCreation(ctx context.Context, s *session.Target) error {
	if err := c.locate(ctx, s); err != nil {
		return err
	}
	if v, err := c.dir.Read(ctx, 0, s.Key); err != nil || v.Found() {
		return err
	}
	s.Missing = true
	return c.sessions.CheckKind(ctx, s)
}

// timeoutError returns the error for a request that was not served in time for the given cause. last is the error of
// its last attempt.
func timeoutError(m wire.Message, last, cause error) error {
	if queues.IsReadFailure(last) || status.ReasonOf(last) == status.ReasonJobCommitting {
		return last
	}
	if wire.TraitsOf(m).Shards == wire.AllShards {
		return status.New(status.Unknown, "the change may still take effect: %w", cause)
	}
	return cause
}

// previewCreation returns the effect of a reset that creates the group or queue s, which skips all records before start.
func (c *Coordinator) previewCreation(ctx context.Context, s *session.Target, start *quirev1.Start) (*quirev1.PreviewResetResponse, error) {
	from, err := c.b.Resolve(ctx, s.Topic, logreader.Start{})
	if err != nil {
		return nil, err
	}
	to, err := c.services[s.Kind].ResolveReset(ctx, s.Topic, start)
	if err != nil {
		return nil, err
	}
	e := &quirev1.ResetEffect{Created: true}
	e.Skipped, _, e.Estimated, err = c.backlog.Distance(ctx, s.Topic, from, to)
	return &quirev1.PreviewResetResponse{Effect: e}, err
}

// endClaims ends the waits of a worker's claims on all brokers.
func (c *Coordinator) endClaims(ctx context.Context, m *quirev1.EndClaimsRequest) error {
	if err := cmp.Or(queuesettings.CheckName(m.Queue), c.queues.CheckEndClaims(m)); err != nil {
		return err
	}
	if _, err := c.b.TopicID(m.Topic); err != nil {
		return err
	}
	c.EndLocalClaims(m)
	c.b.EndRemoteClaims(ctx, m)
	return nil
}

// EndLocalClaims ends the waits of a worker's claims on this broker.
func (c *Coordinator) EndLocalClaims(m *quirev1.EndClaimsRequest) { c.queues.EndClaims(m) }
