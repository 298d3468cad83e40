package coordinator

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rg "github.com/quirelog/quire/internal/state/group"
	"github.com/quirelog/quire/status"
)

// group is the in-memory instance of a consumer group that this broker coordinates.
type group struct {
	ownedState
	clock sessionClock
	state *rg.State
	// start is the initial position if the group is new.
	start logreader.Start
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

func newGroup(start logreader.Start) session {
	return &group{used: time.Now(), start: start, waiters: map[*waiter]struct{}{}}
}

func (g *group) now() time.Duration { return g.clock.now() }

func (g *group) restore(ctx context.Context, stored []byte) (err error) {
	g.clock = newSessionClock(g.c.cfg.MaintenanceEvery)
	if stored != nil {
		if g.state, g.repaired, err = rg.LoadOrRepair(stored, g.now()); err != nil {
			return g.c.explainCorrupt(g.key, err)
		}
		if g.repaired {
			g.c.log.Warn("repaired the corrupt state of a group: its position is intact, and its members must rejoin", "topic", g.topic, "group", g.name)
		}
		g.state.WholeRanges = !g.canShareRanges()
		// An older version may have stored a state in which the group's members wait for each other forever.
		// Bringing the group's cursor up to date with the topic's current ranges unblocks them.
		if normal, err := g.c.b.Normalize(g.topic, g.state.Cursor()); err == nil {
			g.state.Advance(normal)
		}
		return nil
	}
	at, err := g.c.b.Resolve(ctx, g.topic, g.start)
	g.state = rg.New(at)
	g.state.WholeRanges = !g.canShareRanges()
	return err
}

// reconcile fences the members of a restored group. They may hold generations and key ranges that the original cluster
// assigned after the backup.
//
// It also moves the cursor back if a partial backup lacks records that the group has committed. Commits of the new records
// at those offsets would otherwise count as stale.
func (g *group) reconcile(ctx context.Context) error {
	g.state.EndSessions()
	stored := g.state.Cursor().Encode()
	valid, err := g.c.b.Resolve(ctx, g.topic, logreader.Start{Kind: logreader.StartCursor, Cursor: stored})
	switch {
	case status.CodeOf(err) == status.CursorInvalid:
		return nil // the members' reads report it, and a reset must remain possible
	case err == nil && valid.Encode() != stored:
		g.c.log.Warn("the backup lacks records that a group had committed", "topic", g.topic, "group", g.name)
		g.state.Advance(valid)
	}
	return err
}

// canShareRanges reports whether several members may read the same range.
func (g *group) canShareRanges() bool { return g.c.b.Level().Has(feature.PartialRanges) }

func (g *group) encode(b []byte) []byte {
	if g.c.b.Level().Has(feature.SpreadReaders) {
		return g.state.AppendCompact(b)
	}
	return g.state.Append(b)
}

// Limits of the session timeout, and of one long poll for a new assignment.
const (
	defaultSession    = 10 * time.Second
	minSession        = time.Second
	maxSession        = time.Hour
	maxAssignmentWait = 5 * time.Second
)

// sync handles a member's join, heartbeat, commit or leave, and returns its assignment.
func (g *group) sync(ctx context.Context, m *quirev1.SyncGroupRequest) (*quirev1.SyncGroupResponse, error) {
	var share *cursors.Cursor
	if m.Cursor != "" {
		at, err := g.c.b.Resolve(ctx, g.topic, logreader.Start{Kind: logreader.StartCursor, Cursor: m.Cursor})
		if err != nil {
			return nil, err
		}
		share = &at
	}
	if err := g.admitMember(ctx, m); err != nil {
		return nil, err
	}
	late := g.staleResponse(m, share)
	done, err := g.applySync(m, share)
	if err == nil && done != nil {
		err = g.awaitSave(ctx, done)
	}
	if err != nil || m.Leave {
		return &quirev1.SyncGroupResponse{}, err
	}
	if late != nil {
		return late, nil
	}
	res, err := g.awaitAssignment(ctx, m)
	if err != nil && share != nil {
		// The commit is durable, so report success. The member learns of the error from its next request.
		return &quirev1.SyncGroupResponse{Turn: m.HeardTurn}, nil
	}
	return res, err
}

// staleResponse returns the response to a late duplicate of a request, and nil for any other request. A request
// is late if its member has since committed a later position.
//
// The response never announces a new generation. An HTTP server would acknowledge it on the member's behalf,
// and release keys whose records the member is still processing. Instead it contains the generation that the
// member already knows together with the committed cursor, a combination that no other response has.
func (g *group) staleResponse(m *quirev1.SyncGroupRequest, share *cursors.Cursor) *quirev1.SyncGroupResponse {
	g.mu.Lock()
	defer g.mu.Unlock()
	member := g.state.Find(m.Member)
	if member == nil {
		return nil
	}
	if late := m.Join && member.HasCommitted() || share != nil && g.state.IsStale(member, *share); !late {
		return nil
	}
	return &quirev1.SyncGroupResponse{Turn: m.HeardTurn, Cursor: g.state.Assignment(member).Encode(), MayLetGo: !g.state.WholeRanges}
}

// applySync applies a sync request to the group's state. If the state changed, done receives the result of
// saving it. Otherwise done is nil.
func (g *group) applySync(m *quirev1.SyncGroupRequest, share *cursors.Cursor) (done <-chan error, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closedErr != nil {
		return nil, g.closedErr
	}
	g.used = time.Now()
	changed := g.state.Expire(g.now())
	changed = g.state.Upgrade(g.canShareRanges()) || changed
	if m.Join {
		if err := g.join(m); err != nil {
			return nil, err
		}
		changed = true
	}
	member, turned, err := g.state.Heartbeat(g.now(), m.Member, m.Turn)
	if err == nil && share != nil {
		if err = g.state.CheckCommit(member, m.Transactions, *share); err == nil {
			err = g.commitCursor(member, *share, m.LetsGo)
		}
		changed = true
	}
	if errors.Is(err, rg.ErrFenced) && member != nil {
		g.state.Leave(m.Member) // a fenced member must rejoin anyway
	}
	if err != nil {
		g.notify() // other members may have expired
		return nil, memberError(err)
	}
	if m.Leave {
		g.state.Leave(m.Member)
	}
	if !changed && !turned && !m.Leave {
		return nil, nil
	}
	g.notify()
	return g.save(), nil
}

// parseJoin validates a request to join a group, and returns the session timeout that it requests.
func parseJoin(m *quirev1.SyncGroupRequest) (time.Duration, error) {
	session := defaultSession
	if m.SessionMs > 0 {
		session = time.Duration(m.SessionMs) * time.Millisecond
	}
	switch {
	case session < minSession || session > maxSession:
		return 0, status.New(status.InvalidArgument, "session timeout must be between %v and %v, got %v", minSession, maxSession, session)
	case !utf8.ValidString(m.Name):
		return 0, status.New(status.InvalidArgument, "member name must be valid UTF-8")
	case len(m.Name) > maxName:
		return 0, status.New(status.InvalidArgument, "member name must be at most %d bytes, got %d", maxName, len(m.Name))
	case strings.ContainsFunc(m.Name, unicode.IsControl):
		return 0, status.New(status.InvalidArgument, "a member name must not contain control characters, got %q", m.Name)
	case m.Member == 0:
		return 0, status.New(status.InvalidArgument, "member ID must not be 0")
	}
	return session, nil
}

func (g *group) join(m *quirev1.SyncGroupRequest) error {
	session, err := parseJoin(m)
	if err != nil {
		return err
	}
	if _, err := g.state.Join(g.now(), m.Member, m.Name, session); err != nil {
		return status.New(status.LimitReached, "%w", err)
	}
	return nil
}

// memberError wraps an error from package group with the status code that the client receives.
func memberError(err error) error {
	switch {
	case errors.Is(err, rg.ErrFenced):
		return status.New(status.MemberFenced, "%w", err)
	case errors.Is(err, rg.ErrReserved):
		return status.New(status.Unavailable, "%w", err)
	case errors.Is(err, rg.ErrSuperseded):
		return status.NewPermanent(status.Unknown, "%w", err)
	case errors.Is(err, rg.ErrNoProgress):
		return status.New(status.InvalidArgument, "%w", err)
	}
	return err
}

// confirmFenced saves the state before a member is told that it is fenced. A broker that resumes from a pause
// may consider all sessions expired although the members still own their keys at a new coordinator. The save
// fails in that case.
func (g *group) confirmFenced(ctx context.Context, err error) error {
	if status.CodeOf(err) != status.MemberFenced {
		return err
	}
	return g.saveThenFail(ctx, err)
}

// saveThenFail returns err once the state is durable, or the error of saving it.
func (g *group) saveThenFail(ctx context.Context, err error) error {
	g.mu.Lock()
	g.notify()
	done := g.save()
	g.mu.Unlock()
	return cmp.Or(g.awaitSave(ctx, done), err)
}

// commitCursor records member m's position from the cursor that it sent. If letsGo is set, the member also gives up
// the key ranges that were revoked from it. The caller must hold g.mu.
func (g *group) commitCursor(m *rg.Member, share cursors.Cursor, letsGo bool) error {
	take := g.state.Commit
	if letsGo {
		take = g.state.Release
	}
	if err := take(m, share); err != nil {
		return err
	}
	return g.normalize()
}

// normalize advances the group's cursor from fully read ranges to their child ranges. It is called after a commit. The
// caller must hold g.mu.
func (g *group) normalize() error {
	g.balance.moved = true
	normal, err := g.c.b.Normalize(g.topic, g.state.Cursor())
	if err == nil {
		g.state.Advance(normal)
	}
	return err
}

// notify wakes the waiters whose member has a new generation or has left, or all of them if this broker is giving up
// the group. The caller must hold g.mu.
func (g *group) notify() {
	for w := range g.waiters {
		if m := g.state.Find(w.member); m == nil || m.Generation != w.generation || g.moving || g.closedErr != nil {
			close(w.wake)
			delete(g.waiters, w)
		}
	}
}

// awaitAssignment returns the member's assignment as soon as its generation differs from the last one that the
// member has seen. If the wait times out, the response contains only the generation.
func (g *group) awaitAssignment(ctx context.Context, m *quirev1.SyncGroupRequest) (*quirev1.SyncGroupResponse, error) {
	began, wait := time.Now(), min(time.Duration(m.WaitMs)*time.Millisecond, maxAssignmentWait)
	for {
		g.mu.Lock()
		member, _, err := g.state.Heartbeat(g.now(), m.Member, m.Turn)
		if err == nil && member.Generation != m.HeardTurn && member.Reserved() {
			// The member has an unfinished transaction, which an earlier coordinator may already have reported as
			// committed. The cursor of a new assignment would not include that commit, so the member would process the
			// same records again.
			err = rg.ErrReserved
		}
		if g.closedErr != nil {
			err = g.closedErr
		}
		if err != nil {
			g.mu.Unlock()
			return nil, memberError(err)
		}
		out := &quirev1.SyncGroupResponse{Turn: member.Generation}
		if member.Generation != m.HeardTurn {
			// A member can hand some of a range's keys to another member only if all nodes support reading a
			// subset of a range.
			out.Cursor, out.MayLetGo = g.state.Assignment(member).Encode(), !g.state.WholeRanges
			done := g.save() // an assignment must be durable before a member sees it
			g.mu.Unlock()
			return out, g.awaitSave(ctx, done)
		}
		// Respond early enough for the next heartbeat to arrive within the session timeout.
		left := min(wait, member.Session/3) - time.Since(began)
		if left <= 0 {
			g.mu.Unlock()
			return out, g.confirmOwnership(ctx)
		}
		if g.moving {
			g.mu.Unlock()
			return nil, errNotCoordinator
		}
		w := &waiter{member.ID, member.Generation, make(chan struct{})}
		g.waiters[w] = struct{}{}
		g.mu.Unlock()
		err = g.c.await(ctx, w.wake, left)
		g.mu.Lock()
		delete(g.waiters, w)
		g.mu.Unlock()
		if err != nil {
			return nil, err
		}
	}
}

// maintain balances the load, expires sessions, and unloads the group if it is empty and idle.
func (g *group) maintain() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closedErr != nil {
		return
	}
	g.clock.tick()
	g.balanceLoad()
	switch {
	case g.state.Expire(g.now()), g.state.Upgrade(g.canShareRanges()):
		g.notify()
		_ = g.save()
	case len(g.state.Members()) == 0 && !g.saving && time.Since(g.used) > idleTimeout:
		g.closeSession(errNotCoordinator)
	}
}

// serve dispatches a group request.
func (g *group) serve(ctx context.Context, m wire.Message) (wire.Message, error) {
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
	return nil, errUnexpectedRequest
}

// describe returns the group's cursor and the lag of the group and of each member.
func (g *group) describe(ctx context.Context) (*quirev1.DescribeGroupResponse, error) {
	if err := g.confirmOwnership(ctx); err != nil {
		return nil, err
	}
	g.mu.Lock()
	at := g.state.Cursor()
	out := &quirev1.DescribeGroupResponse{Cursor: at.Encode(), Paused: g.state.Paused(), Stuck: g.stuckTransactions()}
	var shares []cursors.Cursor
	for _, m := range g.state.Members() {
		shares = append(shares, at.Share(m.Owned()))
		out.Members = append(out.Members, &quirev1.GroupMember{Member: m.ID, Name: m.Name, Parts: uint32(g.state.Parts(m))})
	}
	g.mu.Unlock()
	lag, err := g.c.lag(ctx, g.topic, at)
	out.Lag, out.Missed = lag, g.c.b.Removals(g.topic).After(at).Records
	_, out.Retention = g.c.retentionUse(g.topic, ident.Timestamp(lag.OldestUs))
	for i, share := range shares {
		if err == nil {
			out.Members[i].Lag, err = g.c.lag(ctx, g.topic, share)
		}
	}
	return out, err
}

func (c *Coordinator) lag(ctx context.Context, topic string, at cursors.Cursor) (*quirev1.Lag, error) {
	lag, err := c.b.Lag(ctx, topic, at)
	return &quirev1.Lag{Records: lag.Records, OldestUs: int64(lag.Oldest), Estimated: lag.Estimated}, err
}

// reset moves the group's cursor and fences all members. It first waits for their transactions to finish, so that no
// record is read again while the writes of its transaction are still being applied.
func (g *group) reset(ctx context.Context, m *quirev1.ResetGroupRequest) (*quirev1.ResetGroupResponse, error) {
	at, err := g.c.b.Resolve(ctx, g.topic, logreader.StartOf(m.Start))
	if err != nil {
		return nil, err
	}
	return &quirev1.ResetGroupResponse{Cursor: at.Encode()}, g.withoutTransactions(ctx, func(ctx context.Context) error {
		g.mu.Lock()
		g.state.Reset(at)
		g.notify()
		done := g.save()
		g.mu.Unlock()
		return g.awaitSave(ctx, done)
	})
}
