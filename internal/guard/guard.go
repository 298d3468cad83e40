// Package guard stands between the servers and a broker. It knows from the catalog who there is, says who a client is
// by its token, and gives each client a broker that does only what package access allows: every server has its
// clients use that, so that no request can forget to ask. Each method of that broker is written out, and a new one
// does not compile before somebody has decided who may call it.
package guard

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/access"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/node"
	"github.com/quirelog/quire/internal/provider"
	"github.com/quirelog/quire/internal/quota"
	"github.com/quirelog/quire/internal/readtoken"
	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/status"
)

// Catalog has who may do what: a [node.Broker].
type Catalog interface {
	// AccessEntries has who may do what, the token of its last change, and a channel that is closed when there may
	// be another.
	AccessEntries() ([]*catalog.Access, ident.Incarnation, <-chan struct{})
	// PutAccess changes an entry. It is a catalog.ErrConflict if before is not the token of the last change.
	PutAccess(ctx context.Context, entry catalog.Access, before ident.Incarnation) error
	// SyncCatalog returns when all changes that were made before the call are known here.
	SyncCatalog(ctx context.Context) error
	// Needs refuses what nodes of an older version do not know.
	Needs(level int, what string) error
	// TopicsOf lists the topics of a tenant, and StoredBytes measures topics.
	TopicsOf(tenant string) []*catalog.Topic
	StoredBytes(ctx context.Context, list []*catalog.Topic) uint64
}

// Provider is an identity provider.
type Provider interface {
	// Verify gives the name of a token's holder, and when the token ends.
	Verify(ctx context.Context, token string) (name string, ends time.Time, err error)
}

// Coordinator answers what is about groups and queues.
type Coordinator interface {
	Ask(ctx context.Context, t wire.Type, request wire.Message) (wire.Message, error)
	// Begin waits for nothing. Nil says that the request is for Ask.
	Begin(request wire.Message) *wire.Begun
}

// Guard knows who there is. Close it.
type Guard struct {
	catalog Catalog
	clock   func() time.Time
	log     *slog.Logger
	certs   *transport.Certificates
	// asks: clients have to say who they are.
	asks bool

	throttle transport.Throttle
	provider Provider
	loginLog *loginLog
	// audit is told of changes and refusals, nil for nobody.
	audit *Audit

	book     atomic.Pointer[book]
	learning sync.Mutex // held by whoever changes the book

	mu       sync.Mutex
	sessions map[*Session]struct{}
	// used has the sessions whose token was not used today before.
	used chan *Session

	// hits counts the requests that a quota has slowed or refused.
	hits *prometheus.CounterVec

	running context.Context
	stop    context.CancelFunc
	tasks   tasks.Group
}

// Config is what a Guard is told.
type Config struct {
	Catalog Catalog
	Clock   func() time.Time
	Log     *slog.Logger
	// Certificates get the authority of the cluster.
	Certificates *transport.Certificates
	// Asks has clients say who they are.
	Asks bool
	// Provider says who the holder of its token is. Nil: there is none.
	Provider Provider
	// Audit is told of changes and refusals. Nil: nobody is.
	Audit *Audit
}

// New begins to follow the catalog.
func New(cfg Config) *Guard {
	g := &Guard{
		catalog: cfg.Catalog, clock: cfg.Clock, log: cfg.Log, certs: cfg.Certificates, asks: cfg.Asks, audit: cfg.Audit, provider: cfg.Provider, sessions: map[*Session]struct{}{},
		used: make(chan *Session, 100), hits: newHits(), loginLog: newLoginLog(cfg.Log),
	}
	g.book.Store(&book{})
	changed := g.learn()
	ctx, stop := context.WithCancel(context.Background())
	g.running, g.stop = ctx, stop
	g.tasks.Go(func() {
		for {
			select {
			case <-changed:
				changed = g.learn()
			case <-ctx.Done():
				return
			}
		}
	})
	g.tasks.Go(func() { g.noteUses(ctx) })
	return g
}

// Throttle slows down whoever is refused again and again.
func (g *Guard) Throttle() *transport.Throttle { return &g.throttle }

// Close ends it, and the audit log. Clients stay as they are.
func (g *Guard) Close() {
	g.stop()
	g.tasks.Stop()
	_ = g.audit.Close() // each line has gone to the system
}

// learn takes over what the catalog has, and ends the sessions of those whose rights are others now.
func (g *Guard) learn() <-chan struct{} {
	g.learning.Lock()
	defer g.learning.Unlock()
	entries, token, changed := g.catalog.AccessEntries()
	old := g.book.Load()
	if token == old.token && !token.IsZero() {
		return changed
	}
	next := read(old, entries, token, g.log)
	g.openAccounts(next, old)
	g.book.Store(next)
	if next.authority != nil && (old.authority == nil || next.authority.Pin() != old.authority.Pin()) {
		g.certs.Use(next.authority)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for s := range g.sessions {
		if who, _, err := next.find(s.name, s.token, g.clock()); err != nil || !s.Broker.same(restrict(who, s.Scope), next) {
			s.end()
		}
	}
	return changed
}

// Session is a client that has said who it is.
type Session struct {
	// Broker does for the client what that has a right to.
	Broker *Broker
	// Over ends when the client has other rights than it had, or none any more.
	Over context.Context
	// Scope is set if the client logged in with a read token.
	Scope *readtoken.Scope

	guard *Guard

	name string
	// token is what it has logged in with, nil if somebody else has said who it is.
	token *access.Hash
	// expires is when its credentials expire, zero for never.
	expires time.Time
	end     context.CancelFunc
}

// Login finds who a client is, and gives it the part of a broker that it may use. Close the session.
func (g *Guard) Login(claim transport.Claim, b *node.Broker, c Coordinator) (*Session, error) {
	s := &Session{guard: g}
	err := g.login(s, claim, b, c)
	if err != nil {
		if g.provider != nil && provider.IsToken(claim.Login) {
			g.loginLog.failed(g.clock(), claim.From, s.name, err)
		}
		if !g.throttle.Slowed(claim.From, g.clock()) || g.audit.samplesFlood() {
			name, _, _ := access.ParseCredential(claim.Login)
			g.audit.note(Event{Who: cmp.Or(name, s.name), From: claim.From, Action: "log in"}, err)
		}
		if status.CodeOf(err) != status.Quota {
			tasks.Pause(g.running, g.throttle.Refused(claim.From, g.clock()))
		}
		return nil, err
	}
	return s, nil
}

// login authenticates the claim and opens s. After a failure, s.name is set if the claim got as far as a name.
func (g *Guard) login(s *Session, claim transport.Claim, b *node.Broker, c Coordinator) error {
	var ends time.Time // of a read token or a token of the provider
	switch {
	case claim.ReadToken != "":
		var err error
		if ends, err = s.useReadToken(claim.ReadToken); err != nil {
			return err
		}
	case g.provider != nil && provider.IsToken(claim.Login):
		name, until, err := g.provider.Verify(context.Background(), claim.Login)
		if err != nil {
			return err
		}
		s.name, ends = name, until
	case claim.Login == "" && len(claim.Names) > 0:
		s.name = g.book.Load().known(claim.Names)
	default:
		name, token, err := access.ParseCredential(claim.Login)
		if err != nil {
			return err
		}
		hash := access.HashOf(token)
		s.name, s.token = name, &hash
	}
	// Under the lock, so that a change which this look does not see ends the session.
	g.mu.Lock()
	defer g.mu.Unlock()
	now, book := g.clock(), g.book.Load()
	who, expires, err := book.find(s.name, s.token, now)
	if err != nil {
		return err
	}
	who = restrict(who, s.Scope)
	meter := book.meter(who)
	if err := meter.Connect(); err != nil {
		return err
	}
	s.expires = earliest(expires, ends)
	if s.Broker = (&Broker{g, b, c, who, claim.From, meter}); s.expires.IsZero() {
		s.Over, s.end = context.WithCancel(context.Background())
	} else {
		s.Over, s.end = context.WithTimeout(context.Background(), s.expires.Sub(now))
	}
	g.sessions[s] = struct{}{}
	if s.token != nil && book.isNew(s.name, *s.token, now) {
		select {
		case g.used <- s:
		default: // it comes again
		}
	}
	return nil
}

// Close ends the session.
func (s *Session) Close() {
	s.end()
	s.guard.mu.Lock()
	defer s.guard.mu.Unlock()
	if _, open := s.guard.sessions[s]; open {
		delete(s.guard.sessions, s)
		s.Broker.meter.Disconnect()
	}
}

// book is who there is. It does not change.
type book struct {
	token     ident.Incarnation
	entries   map[string]*entry
	authority *transport.Authority
	// unread are the entries that this program cannot read, of a later version perhaps. They are left as they are.
	unread map[string]error
}

// entry is one of the catalog's, as it was read.
type entry struct {
	from     *catalog.Access
	identity *access.Identity
	who      *access.Who
	// account is nil without a quota.
	account *quota.Account
}

// The names of entries.
const (
	theAuthority = "authority"
	anIdentity   = access.IdentityEntry
	aRole        = access.RoleEntry
	aTenant      = access.TenantEntry
)

// read reads the entries of the catalog; those that are as they were, it takes from the book before.
func read(old *book, entries []*catalog.Access, token ident.Incarnation, log *slog.Logger) *book {
	b := &book{token: token, entries: make(map[string]*entry, len(entries)), unread: map[string]error{}}
	for _, a := range entries {
		if a.Name == access.BackupKeyEntry {
			continue // only exports use it
		}
		if a.Name == theAuthority {
			authority, err := transport.DecodeAuthority(a.Value)
			if err != nil {
				log.Error("the authority of the cluster cannot be read", "err", err)
				b.unread[a.Name] = err
			}
			b.authority = authority
			continue
		}
		if known := old.entries[a.Name]; known != nil && known.from == a {
			b.entries[a.Name] = &entry{from: a, identity: known.identity}
			continue
		}
		identity, err := access.Decode(a.Value)
		if err != nil {
			log.Error("what a name may do cannot be read, so it may do nothing", "name", a.Name, "err", err)
			b.unread[a.Name] = err
			continue
		}
		b.entries[a.Name] = &entry{from: a, identity: identity}
	}
	for name, e := range b.entries {
		if name, ok := strings.CutPrefix(name, anIdentity); ok {
			e.who = e.identity.Who(name, b.role)
		}
	}
	return b
}

func (b *book) role(name string) *access.Identity {
	if e := b.entries[aRole+name]; e != nil {
		return e.identity
	}
	return nil
}

// known is the first name of somebody whom others may vouch for.
func (b *book) known(names []string) string {
	i := slices.IndexFunc(names, func(name string) bool {
		e := b.entries[anIdentity+name]
		return e != nil && e.identity.External
	})
	if i < 0 {
		return ""
	}
	return names[i]
}

// find says who has a token now, and when that expires. Without a token somebody else vouches for the name.
func (b *book) find(name string, token *access.Hash, now time.Time) (*access.Who, time.Time, error) {
	e := b.entries[anIdentity+name]
	if e == nil || !b.hasTenant(e.who.Tenant) {
		return nil, time.Time{}, access.ErrLogin
	}
	if token == nil {
		if e.identity.External {
			return e.who, time.Time{}, nil
		}
		return nil, time.Time{}, access.ErrLogin
	}
	t, ok := e.identity.Valid(*token, now)
	if !ok {
		return nil, time.Time{}, access.ErrLogin
	}
	return e.who, t.Expires, nil
}
