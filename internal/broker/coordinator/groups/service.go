// Package groups serves consumer groups. It drives the state machine of package group within a session, which stores the
// state.
package groups

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/backlog"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/coordinator/txn"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rg "github.com/quirelog/quire/internal/state/group"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/ownership"
)

// Broker is the part of a broker that groups need.
type Broker interface {
	Cursors
	Topics
	HasStateStore(name string) bool
}

// Cursors resolves a group's cursors, and measures their lag.
type Cursors interface {
	Resolve(ctx context.Context, topic string, s logreader.Start) (cursors.Cursor, error)
	Normalize(topic string, c cursors.Cursor) (cursors.Cursor, error)
	Lag(ctx context.Context, topic string, c cursors.Cursor) (logreader.Lag, error)
	Removals(topic string) logreader.Removals
}

// Topics looks up topics, and merges the ranges that older releases have split for groups.
type Topics interface {
	TopicID(name string) (ident.TopicID, error)
	TopicName(id ident.TopicID) (name string, ok bool)
	Partitioned(id ident.TopicID) bool
	Ranges(topic string) (int, error)
	MergeTopic(ctx context.Context, topic string) error
}

// Config configures a Service. See coordinator.Config for the fields.
type Config struct {
	MaintenanceEvery, SparseFor time.Duration
}

// Service creates the sessions of consumer groups, and reads their stored states. It is safe for concurrent use.
type Service struct {
	env      *coord.Env
	b        Broker
	dir      *directory.Directory
	sessions *session.Table
	relays   *txn.Relays
	backlog  *backlog.Meter
	cfg      Config
}

// NewService returns a Service, which the caller must register with sessions.
func NewService(
	env *coord.Env, b Broker, dir *directory.Directory, sessions *session.Table, relays *txn.Relays, meter *backlog.Meter, cfg Config,
) *Service {
	env.Registry.MustRegister(sessions.Gauge("quire_group_members", "Number of members in the groups coordinated by this broker.",
		func(h session.Handler) int {
			if g, ok := h.(*group); ok {
				return len(g.state.Members())
			}
			return 0
		}))
	return &Service{env: env, b: b, dir: dir, sessions: sessions, relays: relays, backlog: meter, cfg: cfg}
}

// NewSession implements session.Service.
func (svc *Service) NewSession(own *session.Session) (session.Handler, session.Outbox) {
	g := &group{
		env: svc.env, b: svc.b, svc: svc, own: own, topic: own.Topic, name: own.Name, key: own.Key, mu: own.Mutex(),
		used: time.Now(), waiters: map[*waiter]struct{}{},
	}
	g.tx = svc.relays.NewPending(own, g)
	return g, g.tx
}

// Remove implements session.Service.
func (svc *Service) Remove(ctx context.Context, key, _ []byte) error {
	svc.sessions.CloseDeleted(key)
	// A member's heartbeat may load the group again before its state is deleted. That session would keep serving the
	// deleted group until its next write.
	err := svc.dir.Delete(ctx, key, func(*ownership.Location) error {
		svc.sessions.CloseDeleted(key)
		return nil
	})
	if err == nil {
		svc.sessions.CloseDeleted(key)
	}
	return err
}

// CheckJoin returns an error if m is an invalid request to join a group.
func (svc *Service) CheckJoin(ctx context.Context, m *quirev1.SyncGroupRequest) error {
	if !m.Join {
		return nil
	}
	_, err := parseJoin(m)
	if err == nil && m.Cursor != "" {
		_, err = svc.b.Resolve(ctx, m.Topic, logreader.Start{Kind: logreader.StartCursor, Cursor: m.Cursor})
	}
	return err
}

// ResolveReset returns the cursor to which a group is reset.
func (svc *Service) ResolveReset(ctx context.Context, topic string, start *quirev1.Start) (cursors.Cursor, error) {
	return svc.b.Resolve(ctx, topic, logreader.StartOf(start))
}

// inspectGroup decodes the stored state of a group for a caller that does not coordinate it.
func (svc *Service) inspectGroup(key, stored []byte) (*rg.State, error) {
	s, _, err := rg.LoadOrRepair(stored, 0)
	return s, svc.dir.ExplainCorrupt(key, err)
}

// Position decodes the stored state of a group.
func (svc *Service) Position(_ context.Context, key, state []byte) (backlog.Position, error) {
	topic, _ := svc.b.TopicName(ident.TopicID(key[1:]))
	g, err := svc.inspectGroup(key, state)
	if err != nil {
		return backlog.Position{}, err
	}
	at := g.Cursor()
	return backlog.Position{At: at, Paused: g.Paused(), Members: len(g.Members()), Missed: svc.b.Removals(topic).After(at).Records}, nil
}

// Holds returns the cursor in a group's stored state, from which retention must keep the log.
func (svc *Service) Holds(_ context.Context, key, state []byte) ([]cursors.Cursor, []keyindex.Place, error) {
	g, err := svc.inspectGroup(key, state)
	if err != nil {
		return nil, nil, err
	}
	return []cursors.Cursor{g.Cursor()}, nil, nil
}
