package coordinator

import (
	"context"
	"crypto/rand"
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/coordinator/queues"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// prepareControl validates a request before it is sent to the coordinator. This must happen first because a claim,
// a join, a reset and a change of settings create the group or queue if it is missing, and an invalid request must not
// create anything.
func (c *Coordinator) prepareControl(ctx context.Context, s *session.Target, m wire.Message) error {
	switch m := m.(type) {
	case *quirev1.ClaimRequest:
		return queues.CheckClaim(m)
	case *quirev1.SyncGroupRequest:
		return c.groups.CheckJoin(ctx, m)
	case *quirev1.AlterQueueRequest:
		return queues.CheckSettings(m.GetSettings().GetValues(), c.b.Level())
	case *quirev1.SettleRequest:
		return queues.CheckVerdict(m.Verdict, c.b.Level())
	case *quirev1.ResetGroupRequest:
		return c.checkCreation(ctx, s)
	case *quirev1.PauseRequest, *quirev1.ResetQueueRequest, *quirev1.PreviewResetRequest, *quirev1.PeekQueueRequest,
		*quirev1.CountDeadReasonsRequest, *quirev1.SettleDeadByReasonRequest:
		if level := c.b.Level(); !level.Has(feature.ReaderControl) {
			return status.New(status.NotSupported, "this operation requires feature level %d, but the cluster has level %d: "+
				"finish the upgrade, see `quire cluster nodes`", feature.ReaderControl.Level(), level)
		}
	}
	if preview, ok := m.(*quirev1.PreviewResetRequest); ok {
		if preview.Purge {
			preview.Start = &quirev1.Start{At: &quirev1.Start_End{End: true}}
			return nil
		}
		return c.checkCreation(ctx, s)
	}
	reset, ok := m.(*quirev1.ResetQueueRequest)
	if !ok {
		return nil
	}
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
	if queues.IsReadFailure(last) {
		return last
	}
	switch m.(type) {
	case *quirev1.PauseRequest, *quirev1.ResetQueueRequest:
		// The first shard of the queue may have stored the change before the others received it.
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
