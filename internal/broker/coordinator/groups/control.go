package groups

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// describe returns the group's cursor and the lag of the group and of each member.
func (g *group) describe(ctx context.Context) (*quirev1.DescribeGroupResponse, error) {
	if err := g.own.ConfirmOwnership(ctx); err != nil {
		return nil, err
	}
	g.mu.Lock()
	at := g.state.Cursor()
	out := &quirev1.DescribeGroupResponse{Cursor: at.Encode(), Paused: g.state.Paused(), Stuck: g.tx.Stuck()}
	var shares []cursors.Cursor
	for _, m := range g.state.Members() {
		shares = append(shares, at.Share(m.Owned()))
		out.Members = append(out.Members, &quirev1.GroupMember{Member: m.ID, Name: m.Name, Parts: uint32(g.state.Parts(m))})
	}
	g.mu.Unlock()
	lag, err := g.svc.lag(ctx, g.topic, at)
	out.Lag, out.Missed = lag, g.b.Removals(g.topic).After(at).Records
	_, out.Retention = g.svc.backlog.RetentionUse(g.topic, ident.Timestamp(lag.OldestUs))
	for i, share := range shares {
		if err == nil {
			out.Members[i].Lag, err = g.svc.lag(ctx, g.topic, share)
		}
	}
	return out, err
}

func (svc *Service) lag(ctx context.Context, topic string, at cursors.Cursor) (*quirev1.Lag, error) {
	lag, err := svc.b.Lag(ctx, topic, at)
	return &quirev1.Lag{Records: lag.Records, OldestUs: int64(lag.Oldest), Estimated: lag.Estimated}, err
}

// reset moves the group's cursor and fences all members. It first waits for their transactions to finish, so that no
// record is read again while the writes of its transaction are still being applied.
func (g *group) reset(ctx context.Context, m *quirev1.ResetGroupRequest) (*quirev1.ResetGroupResponse, error) {
	at, err := g.b.Resolve(ctx, g.topic, logreader.StartOf(m.Start))
	if err != nil {
		return nil, err
	}
	return &quirev1.ResetGroupResponse{Cursor: at.Encode()}, g.tx.Without(ctx, func(ctx context.Context) error {
		g.mu.Lock()
		g.state.Reset(at)
		g.Notify()
		done := g.own.Save()
		g.mu.Unlock()
		return g.own.AwaitSave(ctx, done)
	})
}

func (g *group) previewReset(ctx context.Context, m *quirev1.PreviewResetRequest) (*quirev1.PreviewResetResponse, error) {
	if err := g.own.ConfirmOwnership(ctx); err != nil {
		return nil, err
	}
	g.mu.Lock()
	at := g.state.Cursor()
	g.mu.Unlock()
	to, err := g.b.Resolve(ctx, g.topic, logreader.StartOf(m.Start))
	if err != nil {
		return nil, err
	}
	e := &quirev1.ResetEffect{}
	e.Skipped, e.Repeated, e.Estimated, err = g.svc.backlog.Distance(ctx, g.topic, at, to)
	return &quirev1.PreviewResetResponse{Effect: e}, err
}

// pause revokes or restores the assignments of all members.
func (g *group) pause(ctx context.Context, m *quirev1.PauseRequest) (*quirev1.PauseResponse, error) {
	g.mu.Lock()
	g.state.SetPaused(!m.Resume)
	g.Notify()
	done := g.own.Save()
	g.mu.Unlock()
	return &quirev1.PauseResponse{}, g.own.AwaitSave(ctx, done)
}

// Delete implements session.Handler.
func (g *group) Delete(ctx context.Context) error {
	return g.tx.Without(ctx, func(ctx context.Context) error { return g.svc.Remove(ctx, g.key, nil) })
}
