// Package authz authenticates clients, and stores their identities and the audit log. It keeps a snapshot of the
// identities in the catalog, and gives each client a Session with its permissions and quota accounts. Package api
// applies them to requests.
package authz

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/auth/oidc"
	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/auth/readtoken"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// Catalog stores the access configuration. access.Catalog implements it.
type Catalog interface {
	// AccessEntries returns all access entries, an ID for their last change, and a channel that is closed when
	// they may have changed again.
	AccessEntries() (catalog.AccessList, ident.Incarnation, <-chan struct{})
	// PutAccess stores an access entry if nothing has changed since the caller read the entries. The last
	// argument is the change ID that AccessEntries returned; if it is out of date, PutAccess returns
	// catalog.ErrConflict.
	PutAccess(ctx context.Context, entry catalog.Access, before ident.Incarnation) error
	// SyncCatalog waits until this node has applied all changes made before the call.
	SyncCatalog(ctx context.Context) error
}

// Tenants measures the topics of tenants. tenants.Tenants implements it.
type Tenants interface {
	// TopicsOf lists a tenant's topics, and StoredBytes returns the total size of the given topics.
	TopicsOf(tenant string) []*catalog.Topic
	StoredBytes(ctx context.Context, list []*catalog.Topic) uint64
}

// Provider verifies the tokens of an external identity provider.
type Provider interface {
	// Verify returns the name of the token's holder and the token's expiry.
	Verify(ctx context.Context, token string) (name string, ends time.Time, err error)
}

// Guard authenticates clients and tracks their sessions. It must be closed after use.
type Guard struct {
	catalog Catalog
	tenants Tenants
	clock   func() time.Time
	log     *slog.Logger
	certs   *tlsconf.Certificates
	// authRequired is true if clients must authenticate.
	authRequired bool

	throttle tlsconf.Throttle
	provider Provider
	loginLog *loginLog
	// audit records changes and denials. It may be nil.
	audit *Audit

	acl      atomic.Pointer[aclSnapshot]
	reloadMu sync.Mutex // serializes updates of acl

	// planMu serializes the parsing of access files, each of which can take a lot of memory.
	planMu sync.Mutex

	mu       sync.Mutex
	sessions map[*Session]struct{}
	// used queues the logins whose token needs its last-used time or its verifier stored.
	used chan tokenUse

	// hits counts the requests that a quota has delayed or rejected.
	hits *prometheus.CounterVec

	running context.Context
	stop    context.CancelFunc
	tasks   tasks.Group
}

// Config configures a Guard.
type Config struct {
	Catalog Catalog
	Tenants Tenants
	Clock   func() time.Time
	Log     *slog.Logger
	// Certificates is updated with the cluster's certificate authority when that is known.
	Certificates *tlsconf.Certificates
	// AuthRequired is true if clients must authenticate.
	AuthRequired bool
	// Provider verifies external tokens. It may be nil.
	Provider Provider
	// Audit records changes and denials. It may be nil.
	Audit *Audit
}

// New returns a Guard that tracks the catalog's access entries in the background.
func New(cfg Config) *Guard {
	g := &Guard{
		catalog: cfg.Catalog, tenants: cfg.Tenants, clock: cfg.Clock, log: cfg.Log, certs: cfg.Certificates, authRequired: cfg.AuthRequired, audit: cfg.Audit, provider: cfg.Provider, sessions: map[*Session]struct{}{},
		used: make(chan tokenUse, 100), hits: newHits(), loginLog: newLoginLog(cfg.Log),
	}
	g.acl.Store(&aclSnapshot{})
	changed := g.reload()
	ctx, stop := context.WithCancel(context.Background())
	g.running, g.stop = ctx, stop
	g.tasks.Go(func() { g.follow(ctx, changed) })
	g.tasks.Go(func() { g.recordTokenUses(ctx) })
	return g
}

// After a change of a role or tenant, a reload visits every entry. During a long series of changes, reloads are limited to this many entries a second, so
// that each covers several changes. At the catalog's limit, a change then takes effect within 0.4 seconds.
const reloadedEntriesPerSecond = 50_000

// follow reloads the snapshot after changes of the catalog, until ctx is done.
func (g *Guard) follow(ctx context.Context, changed <-chan struct{}) {
	budget := rate.NewLimiter(reloadedEntriesPerSecond, reloadedEntriesPerSecond)
	for {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
		if budget.WaitN(ctx, min(g.acl.Load().entries.len, budget.Burst())) == nil {
			changed = g.reload()
		}
	}
}

// Throttle returns the throttle that delays hosts after repeated failed logins.
func (g *Guard) Throttle() *tlsconf.Throttle { return &g.throttle }

// DroppedAuditEvents returns the number of events that could not be written to the audit file.
func (g *Guard) DroppedAuditEvents() uint64 { return g.audit.Dropped() }

// ReopenAudit makes the audit log continue in a new file if its file has been renamed.
func (g *Guard) ReopenAudit() {
	if g.audit != nil {
		g.audit.file.reopen()
	}
}

// Close stops the background work and closes the audit log. It does not end open sessions.
func (g *Guard) Close() {
	g.stop()
	g.tasks.Stop()
	_ = g.audit.Close() // failed writes have been logged already
}

// reload rebuilds the snapshot from the catalog, and ends the sessions whose credentials, permissions or quotas
// have changed. It returns a channel that is closed on the next change.
func (g *Guard) reload() <-chan struct{} {
	g.reloadMu.Lock()
	defer g.reloadMu.Unlock()
	entries, token, changed := g.catalog.AccessEntries()
	old := g.acl.Load()
	if token == old.token && !token.IsZero() {
		return changed
	}
	next, names := buildSnapshot(old, entries, token, g.log)
	g.openAccounts(next, old, names)
	g.acl.Store(next)
	if next.authority != nil {
		g.certs.SetAuthorities(next.authorities)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for s := range g.sessions {
		if who, _, err := next.authenticate(s.name, s.token, g.clock()); err != nil || !next.trustsSigner(s) ||
			!s.sameAccess(restrict(who, s.Scope), next) {
			s.end()
		}
	}
	return changed
}

// Login authenticates a client and returns its session, which the caller must close. Invalid credentials are audited,
// and the failure is delayed if the host has failed repeatedly. A rejection by the connections quota is only counted
// in the quota metrics, so that a busy client cannot crowd denials out of the audit log.
func (g *Guard) Login(claim tlsconf.Credentials) (*Session, error) {
	s := &Session{guard: g, from: claim.From}
	err := g.login(s, claim)
	if err == nil {
		return s, nil
	}
	if status.CodeOf(err) == status.Quota {
		return nil, err
	}
	if g.provider != nil && oidc.IsToken(claim.Login) {
		g.loginLog.failed(g.clock(), claim.From, s.name, err)
	}
	if !g.throttle.IsThrottled(claim.From, g.clock()) || g.audit.sampleThrottled() {
		name, _, _ := acl.ParseCredential(claim.Login)
		g.audit.logEvent(Event{Who: cmp.Or(name, s.name), From: claim.From, Action: "log in"}, err)
	}
	tasks.Pause(g.running, g.throttle.RecordFailure(claim.From, g.clock()))
	return nil, err
}

// login checks the client's credentials and, if they are valid, activates the session s. After a failure,
// s.name is set if the credentials contained a name.
func (g *Guard) login(s *Session, claim tlsconf.Credentials) error {
	var ends time.Time // expiry of a read token, a cookie or a provider's token
	var secret string  // the identity's token, if the client has presented it
	switch {
	case claim.Proof != nil:
		if err := s.useProof(claim.Proof); err != nil {
			return err
		}
	case claim.ReadToken != "":
		var err error
		if ends, err = s.useReadToken(claim.ReadToken); err != nil {
			return err
		}
	case claim.Cookie != "":
		var err error
		if ends, err = s.useCookie(claim.Cookie); err != nil {
			return err
		}
	case g.provider != nil && oidc.IsToken(claim.Login):
		name, until, err := g.provider.Verify(context.Background(), claim.Login)
		if err != nil {
			return err
		}
		s.name, ends = name, until
	case claim.Login == "" && len(claim.Names) > 0:
		s.name = g.acl.Load().firstExternal(claim.Names)
	default:
		name, token, err := acl.ParseCredential(claim.Login)
		if err != nil {
			return err
		}
		hash := acl.HashOf(token)
		s.name, s.token, secret = name, &hash, token
	}
	// Load the snapshot of identities under the lock. If they change concurrently, either this login sees the
	// change, or reload sees this session and can end it.
	g.mu.Lock()
	defer g.mu.Unlock()
	now, acl := g.clock(), g.acl.Load()
	who, expires, err := acl.authenticate(s.name, s.token, now)
	if err != nil {
		return err
	}
	if !acl.trustsSigner(s) {
		return readtoken.ErrInvalid
	}
	who = restrict(who, s.Scope).Until(expires)
	meter := acl.meter(who)
	if err := meter.Connect(); err != nil {
		return err
	}
	s.expires = earliest(expires, ends)
	if s.principal, s.meter = who, meter; s.expires.IsZero() {
		s.Over, s.end = context.WithCancel(context.Background())
	} else {
		s.Over, s.end = context.WithTimeout(context.Background(), s.expires.Sub(now))
	}
	g.sessions[s] = struct{}{}
	if s.token != nil {
		g.queueTokenUse(tokenUse{s.name, *s.token, secret}, now)
	}
	return nil
}

// aclSnapshot is an immutable snapshot of all identities, roles and tenants, and the certificate authority.
type aclSnapshot struct {
	token ident.Incarnation
	// source holds the catalog's entries that the snapshot was built from.
	source  catalog.AccessList
	entries entryMap
	// authority is authorities.Issuer.
	authority   *tlsconf.Authority
	authorities tlsconf.Authorities
	// unreadable holds the errors of entries that could not be decoded, perhaps because a later version wrote
	// them. Such entries are never overwritten.
	unreadable map[string]error
}

// entry is a decoded access entry of the catalog.
type entry struct {
	source    *catalog.Access
	identity  *acl.Identity
	principal *acl.Principal
	// account is nil if the entry has no quota.
	account *quota.Account
}

// Names and name prefixes of catalog entries.
const (
	authorityEntry = "authority"
	identityPrefix = acl.IdentityEntry
	rolePrefix     = acl.RoleEntry
	tenantPrefix   = acl.TenantEntry
)

// buildSnapshot returns the snapshot of the catalog's access entries, and the names of its entries that differ from those of
// an older snapshot. It shares the others with that snapshot.
func buildSnapshot(old *aclSnapshot, list catalog.AccessList, token ident.Incarnation, log *slog.Logger) (b *aclSnapshot, changed []string) {
	b = &aclSnapshot{
		token: token, source: list, entries: old.entries.clone(), authority: old.authority, authorities: old.authorities, unreadable: map[string]error{},
	}
	maps.Copy(b.unreadable, old.unreadable)
	for name, a := range list.ChangesSince(old.source) {
		delete(b.unreadable, name)
		switch name {
		case acl.BackupKeyEntry: // it is not an identity, and is needed only when exporting a backup
		case authorityEntry:
			b.decodeAuthority(a, log)
		default:
			b.entries.set(name, b.decodeEntry(a, log))
			changed = append(changed, name)
		}
	}
	return b, b.buildPrincipals(changed)
}

// decodeAuthority sets the certificate authorities from their entry, which is nil if it was deleted.
func (b *aclSnapshot) decodeAuthority(a *catalog.Access, log *slog.Logger) {
	if b.authority, b.authorities = nil, (tlsconf.Authorities{}); a == nil {
		return
	}
	authorities, err := tlsconf.DecodeAuthorities(a.Value)
	if err != nil {
		log.Error("failed to load cluster certificate authority", "err", err)
		b.unreadable[a.Name] = err
	}
	b.authority, b.authorities = authorities.Issuer(), authorities
}

// decodeEntry decodes a tenant, a role or an identity. It returns nil if a is nil or unreadable.
func (b *aclSnapshot) decodeEntry(a *catalog.Access, log *slog.Logger) *entry {
	if a == nil {
		return nil
	}
	identity, err := acl.Decode(a.Value)
	if err != nil {
		log.Error("failed to decode access entry; it grants no permissions", "name", a.Name, "err", err)
		b.unreadable[a.Name] = err
		return nil
	}
	return &entry{source: a, identity: identity}
}

func (b *aclSnapshot) role(name string) *acl.Identity {
	if e := b.entries.get(rolePrefix + name); e != nil {
		return e.identity
	}
	return nil
}

// firstExternal returns the first of names that is an externally authenticated identity, or "" if there is
// none.
func (b *aclSnapshot) firstExternal(names []string) string {
	i := slices.IndexFunc(names, func(name string) bool {
		e := b.entries.get(identityPrefix + name)
		return e != nil && e.identity.External
	})
	if i < 0 {
		return ""
	}
	return names[i]
}

// authenticate checks token against the named identity and returns the principal and the token's expiry. A nil
// token means that the name was authenticated externally, which the identity must allow.
func (b *aclSnapshot) authenticate(name string, token *acl.Hash, now time.Time) (*acl.Principal, time.Time, error) {
	e := b.entries.get(identityPrefix + name)
	if e == nil || !b.hasTenant(e.principal.Tenant) {
		return nil, time.Time{}, acl.ErrLogin
	}
	if token == nil {
		if e.identity.External {
			return e.principal, time.Time{}, nil
		}
		return nil, time.Time{}, acl.ErrLogin
	}
	t, ok := e.identity.Valid(*token, now)
	if !ok {
		return nil, time.Time{}, acl.ErrLogin
	}
	return e.principal, t.Expires, nil
}
