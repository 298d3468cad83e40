package groups

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/coordinator/txn"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rg "github.com/quirelog/quire/internal/state/group"
	"github.com/quirelog/quire/status"
)

// group is the in-memory instance of a consumer group that this broker coordinates.
type group struct {
	session.NoHooks
	env         *coord.Env
	b           Broker
	svc         *Service
	own         *session.Session
	tx          *txn.Pending
	topic, name string
	key         []byte

	// mu is the session's lock. It guards the remaining fields.
	mu    *sync.Mutex
	clock coord.SessionClock
	state *rg.State
	// waiters holds the requests that are long-polling for a new assignment.
	waiters map[*waiter]struct{}
	used    time.Time
	balance balance
}

// waiter is a member's long poll for a new assignment. It waits until the member's generation number changes.
type waiter struct {
	member, generation uint64
	// wake is closed when the member's generation changes or it leaves the group.
	wake chan struct{}
}

func (g *group) now() time.Duration { return g.clock.Now() }

func (g *group) Restore(ctx context.Context, stored []byte) (found session.Restored, err error) {
	g.clock = coord.NewSessionClock(g.svc.cfg.MaintenanceEvery)
	if stored != nil {
		if g.state, found.Repaired, err = rg.LoadOrRepair(stored, g.now()); err != nil {
			return found, g.svc.dir.ExplainCorrupt(g.key, err)
		}
		if found.Repaired {
			g.env.Log.Warn("repaired the corrupt state of a group: its position is intact, and its members must rejoin", "topic", g.topic, "group", g.name)
		}
		// An older version may have stored a state in which the group's members wait for each other forever.
		// Bringing the group's cursor up to date with the topic's current ranges unblocks them.
		if normal, err := g.b.Normalize(g.topic, g.state.Cursor()); err == nil {
			g.state.Advance(normal)
		}
		return found, nil
	}
	at, err := g.b.Resolve(ctx, g.topic, g.own.Start)
	g.state = rg.New(at)
	return found, err
}

// Reconcile fences the members of a restored group. They may hold generations and key ranges that the original cluster
// assigned after the backup.
//
// It also moves the cursor back if a partial backup lacks records that the group has committed. Commits of the new records
// at those offsets would otherwise count as stale.
func (g *group) Reconcile(ctx context.Context) error {
	g.state.EndSessions()
	stored := g.state.Cursor().Encode()
	valid, err := g.b.Resolve(ctx, g.topic, logreader.Start{Kind: logreader.StartCursor, Cursor: stored})
	switch {
	case status.CodeOf(err) == status.CursorInvalid:
		return nil // the members' reads report it, and a reset must remain possible
	case err == nil && valid.Encode() != stored:
		g.env.Log.Warn("the backup lacks records that a group had committed", "topic", g.topic, "group", g.name)
		g.state.Advance(valid)
	}
	return err
}

// mayReleaseEarly reports whether a member may give up its idle keys while it processes others. Clients find the busy keys by
// their hashes, which are not the positions of the records that Kafka producers write.
func (g *group) mayReleaseEarly() bool {
	return !g.b.Partitioned(g.state.Cursor().Topic)
}

func (g *group) Encode(b []byte) []byte { return g.state.Append(b) }

// Maintain balances the load, expires sessions, and unloads the group if it is empty and idle.
func (g *group) Maintain() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.own.Err() != nil {
		return
	}
	g.clock.Tick()
	g.balanceLoad()
	switch {
	case g.state.Expire(g.now()):
		g.Notify()
		_ = g.own.Save()
	case len(g.state.Members()) == 0 && !g.own.Saving() && time.Since(g.used) > coord.IdleTimeout:
		g.own.Close(coord.ErrNotCoordinator)
	}
}

// Serve dispatches a group request.
func (g *group) Serve(ctx context.Context, m wire.Message) (wire.Message, error) {
	switch m := m.(type) {
	case *quirev1.SyncGroupRequest:
		res, err := g.sync(ctx, m)
		return res, g.confirmFenced(ctx, err)
	case *quirev1.CommitRequest:
		return g.commitMember(ctx, m)
	case *quirev1.DescribeGroupRequest:
		return g.describe(ctx)
	case *quirev1.ResetGroupRequest:
		return g.reset(ctx, m)
	case *quirev1.PreviewResetRequest:
		return g.previewReset(ctx, m)
	case *quirev1.PauseRequest:
		return g.pause(ctx, m)
	}
	return nil, coord.ErrUnexpectedRequest
}
