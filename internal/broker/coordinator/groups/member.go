package groups

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	rg "github.com/quirelog/quire/internal/state/group"
	"github.com/quirelog/quire/status"
)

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
		at, err := g.b.Resolve(ctx, g.topic, logreader.Start{Kind: logreader.StartCursor, Cursor: m.Cursor})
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
		err = g.own.AwaitSave(ctx, done)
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
	return &quirev1.SyncGroupResponse{Turn: m.HeardTurn, Cursor: g.state.Assignment(member).Encode(), MayLetGo: g.mayReleaseEarly()}
}

// applySync applies a sync request to the group's state. If the state changed, done receives the result of
// saving it. Otherwise done is nil.
func (g *group) applySync(m *quirev1.SyncGroupRequest, share *cursors.Cursor) (done <-chan error, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.own.Err() != nil {
		return nil, g.own.Err()
	}
	g.used = time.Now()
	changed := g.state.Expire(g.now())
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
		g.Notify() // other members may have expired
		return nil, memberError(err)
	}
	if m.Leave {
		g.state.Leave(m.Member)
	}
	if !changed && !turned && !m.Leave {
		return nil, nil
	}
	g.Notify()
	return g.own.Save(), nil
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
	case len(m.Name) > queuesettings.MaxNameBytes:
		return 0, status.New(status.InvalidArgument, "member name must be at most %d bytes, got %d", queuesettings.MaxNameBytes, len(m.Name))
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
	g.Notify()
	done := g.own.Save()
	g.mu.Unlock()
	return cmp.Or(g.own.AwaitSave(ctx, done), err)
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
	normal, err := g.b.Normalize(g.topic, g.state.Cursor())
	if err == nil {
		g.state.Advance(normal)
	}
	return err
}

// Notify wakes the waiters whose member has a new generation or has left, or all of them if this broker is giving up
// the group. The caller must hold g.mu.
func (g *group) Notify() {
	for w := range g.waiters {
		if m := g.state.Find(w.member); m == nil || m.Generation != w.generation || g.own.Draining() || g.own.Err() != nil {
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
		if g.own.Err() != nil {
			err = g.own.Err()
		}
		if err != nil {
			g.mu.Unlock()
			return nil, memberError(err)
		}
		out := &quirev1.SyncGroupResponse{Turn: member.Generation}
		if member.Generation != m.HeardTurn {
			// A member can hand some of a range's keys to another member only if all nodes support reading a
			// subset of a range.
			out.Cursor, out.MayLetGo = g.state.Assignment(member).Encode(), g.mayReleaseEarly()
			done := g.own.Save() // an assignment must be durable before a member sees it
			g.mu.Unlock()
			return out, g.own.AwaitSave(ctx, done)
		}
		// Respond early enough for the next heartbeat to arrive within the session timeout.
		left := min(wait, member.Session/3) - time.Since(began)
		if left <= 0 {
			g.mu.Unlock()
			return out, g.own.ConfirmOwnership(ctx)
		}
		if g.own.Draining() {
			g.mu.Unlock()
			return nil, coord.ErrNotCoordinator
		}
		w := &waiter{member.ID, member.Generation, make(chan struct{})}
		g.waiters[w] = struct{}{}
		g.mu.Unlock()
		err = g.env.Await(ctx, w.wake, left)
		g.mu.Lock()
		delete(g.waiters, w)
		g.mu.Unlock()
		if err != nil {
			return nil, err
		}
	}
}

// freeMembers is the number of a group's members that are exempt from the storage quota, so that a tenant that has used
// up its quota can still start consumers.
const freeMembers = 100

// admitMember returns an error if a storage quota leaves no space for a new member of a large group.
func (g *group) admitMember(ctx context.Context, m *quirev1.SyncGroupRequest) error {
	if !m.Join {
		return nil
	}
	g.mu.Lock()
	free := len(g.state.Members()) < freeMembers || g.state.Find(m.Member) != nil
	g.mu.Unlock()
	if free {
		return nil
	}
	return g.env.Quotas.ReserveStorage(ctx, g.topic, len(m.Name), true)
}
