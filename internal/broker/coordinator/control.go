package coordinator

import (
	"context"
	"crypto/rand"
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// prepareControl validates a request before it is sent to the coordinator. This must happen first because a claim,
// a join, a reset and a change of settings create the group or queue if it is missing, and an invalid request must not
// create anything.
func (c *Coordinator) prepareControl(ctx context.Context, s *requestTarget, m wire.Message) error {
	switch m := m.(type) {
	case *quirev1.ClaimRequest:
		_, _, err := parseClaim(m)
		return err
	case *quirev1.SyncGroupRequest:
		return c.checkJoin(ctx, m)
	case *quirev1.AlterQueueRequest:
		_, err := applySettings(rq.Settings{}, m.GetSettings().GetValues(), c.b.Level())
		return err
	case *quirev1.SettleRequest:
		return checkVerdict(m.Verdict, c.b.Level())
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
	_, err := c.resolveTarget(ctx, s.topic, reset.Start)
	return err
}

// checkJoin returns an error if m is an invalid request to join a group.
func (c *Coordinator) checkJoin(ctx context.Context, m *quirev1.SyncGroupRequest) error {
	if !m.Join {
		return nil
	}
	_, err := parseJoin(m)
	if err == nil && m.Cursor != "" {
		_, err = c.b.Resolve(ctx, m.Topic, logreader.Start{Kind: logreader.StartCursor, Cursor: m.Cursor})
	}
	return err
}

// checkCreation sets s.missing if the requested group or queue does not exist yet. It then returns an error if
// a new group would take the name of an existing queue, or the reverse.
func (c *Coordinator) checkCreation(ctx context.Context, s *requestTarget) error {
	if err := c.locate(ctx, s); err != nil {
		return err
	}
	if v, err := c.readValue(ctx, 0, s.key); err != nil || v.found() {
		return err
	}
	s.missing = true
	return c.checkKind(ctx, s)
}

// checkKind is called when a requested group or queue does not exist. It returns an error if the request asks
// for a group but the name belongs to a queue, or the reverse.
func (c *Coordinator) checkKind(ctx context.Context, s *requestTarget) error {
	other, is, isNot := queueKind, "queue", "group"
	if s.kind == queueKind {
		other, is, isNot = groupKind, isNot, is
	}
	if v, err := c.readValue(ctx, 0, append([]byte{byte(other)}, s.key[1:]...)); err != nil || !v.found() {
		return err
	}
	return status.New(status.ReaderNotFound, "%q of topic %q is a %s, not a %s: use `quire %[3]s`", s.name, s.topic, is, isNot)
}

// timeoutError returns the error for a request that was not served in time for the given cause. last is the error of
// its last attempt.
func timeoutError(m wire.Message, last, cause error) error {
	if isReadFailure(last) {
		return last
	}
	switch m.(type) {
	case *quirev1.PauseRequest, *quirev1.ResetQueueRequest:
		// The first shard of the queue may have stored the change before the others received it.
		return status.New(status.Unknown, "the change may still take effect: %w", cause)
	}
	return cause
}

// pause stops or resumes the queue's deliveries, and responds once all its shards have done so.
func (q *queue) pause(ctx context.Context, m *quirev1.PauseRequest) (*quirev1.PauseResponse, error) {
	q.mu.Lock()
	q.state.SetPaused(!m.Resume)
	q.notify()
	q.mu.Unlock()
	return &quirev1.PauseResponse{}, q.publish(ctx)
}

// pause revokes or restores the assignments of all members.
func (g *group) pause(ctx context.Context, m *quirev1.PauseRequest) (*quirev1.PauseResponse, error) {
	g.mu.Lock()
	g.state.SetPaused(!m.Resume)
	g.notify()
	done := g.save()
	g.mu.Unlock()
	return &quirev1.PauseResponse{}, g.awaitSave(ctx, done)
}
