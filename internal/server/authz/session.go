package authz

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/auth/oidc"
	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/auth/readtoken"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Session is the login of a client. Its permissions and quotas never change: the session ends instead.
type Session struct {
	// Over is canceled when the client's credentials expire or are revoked, or its permissions or quotas
	// change.
	Over context.Context
	// Scope is set if the client logged in with a read token.
	Scope *readtoken.Scope

	guard     *Guard
	principal *acl.Principal
	meter     quota.Meter
	// from is the client's network address.
	from string

	name string
	// token is the hash of the login token, or nil if a certificate or an identity provider authenticated the
	// client.
	token *acl.Hash
	// byCookie is set if the client presented a login cookie.
	byCookie bool
	// signer is the pin of the certificate authority whose key signed the client's read token or cookie, or "".
	signer string
	// subject is added to the session's audit events; see About.
	subject Subject
	// expires is when the credentials expire, or zero for never.
	expires time.Time
	// end cancels Over. It is nil for the session that Unrestricted returns, which never ends.
	end context.CancelFunc
}

// Unrestricted returns the session of all clients of a broker without authentication. It has every permission and no
// quota, never ends, and is not audited. g is nil if the broker does not store identities.
func Unrestricted(g *Guard) *Session {
	return &Session{Over: context.Background(), guard: g, principal: &acl.Principal{Tenant: acl.DefaultTenant, Admin: true}}
}

// Authenticated reports whether the client has logged in, as opposed to using the session of Unrestricted.
func (s *Session) Authenticated() bool { return s.end != nil }

// Principal returns the client's identity and permissions.
func (s *Session) Principal() *acl.Principal { return s.principal }

// Meter returns the quota accounts that the client's requests are charged to.
func (s *Session) Meter() quota.Meter { return s.meter }

// RenewWithin returns the time until the client's credentials expire, or 0 if they never do. It leaves out the tolerance for an
// identity provider's clock, so that a client can renew its login before the session ends.
func (s *Session) RenewWithin() time.Duration {
	if s.expires.IsZero() {
		return 0
	}
	left := s.expires.Sub(s.guard.clock())
	if s.token == nil && left > oidc.MaxClockSkew {
		left -= oidc.MaxClockSkew
	}
	return max(left, time.Millisecond)
}

// Close ends the session. It is idempotent.
func (s *Session) Close() {
	if !s.Authenticated() {
		return
	}
	s.end()
	s.guard.mu.Lock()
	defer s.guard.mu.Unlock()
	if _, open := s.guard.sessions[s]; open {
		delete(s.guard.sessions, s)
		s.meter.Disconnect()
	}
}

// sameAccess reports whether the given principal, in the given snapshot, has the same permissions and quota
// accounts as this session.
func (s *Session) sameAccess(who *acl.Principal, in *aclSnapshot) bool {
	return who.SameRights(s.principal) && slices.Equal(in.meter(who), s.meter)
}

// Authorize returns nil if the client has the given permission on topic, and otherwise audits the refusal. A
// client without any permission on the topic gets the same error as for a missing topic. A permission of 0
// means that any permission is enough.
func (s *Session) Authorize(right acl.Rights, topic string) error {
	who, action := s.principal, "describe"
	if right != 0 && who.Allows(right, topic) || right == 0 && who.CanSee(topic) {
		return nil
	}
	if right != 0 {
		action = right.String()
	}
	topic = who.Resolve(topic)
	name, err := catalog.ParseName(topic)
	switch {
	case err != nil:
	case who.CanSee(topic):
		err = status.New(status.NotPermitted, "%s does not have permission to %s", who.Name, right.Action("topic "+strconv.Quote(topic)))
	default:
		err = status.New(status.TopicNotFound, "there is no topic %q", name.Short())
	}
	return s.Audit(action, topic, err)
}

// Audit writes an action of the client and its outcome err to the audit log, and returns err.
func (s *Session) Audit(action, about string, err error) error {
	if s.Authenticated() {
		s.guard.audit.logEvent(Event{Who: s.principal.Name, From: s.from, Action: action, About: about, Subject: s.subject}, err)
	}
	return err
}

// AuthorizeBackup returns nil if the client may take backups, and otherwise audits the refusal.
func (s *Session) AuthorizeBackup() error { return s.requireBackupRole() }

// ReadsAudit reports whether topic is the audit topic and the client may read it.
func (s *Session) ReadsAudit(topic string) bool { return s.isAuditRead(topic) && s.Authenticated() }

// OpenAuditTopic returns the audit topic, creating it if necessary.
func OpenAuditTopic(ctx context.Context, b *node.Broker) (*topics.Topic, error) {
	return openAuditTopic(ctx, b)
}

// Access serves and audits a request that manages identities, roles, tenants or quotas.
func (s *Session) Access(ctx context.Context, q *quirev1.AccessRequest) (*quirev1.AccessResponse, error) {
	switch {
	case s.guard == nil:
		return nil, errNoGuard
	case !s.Authenticated():
		return s.guard.HandleAccess(ctx, nil, q)
	}
	m, err := s.guard.HandleAccess(ctx, s.principal, q)
	if q.Role {
		s = s.About(Subject{Role: q.Name})
	}
	switch {
	case status.CodeOf(err) == status.NotPermitted:
		return m, s.Audit("administer access", AuditObject(q), err)
	case q.Action == quirev1.AccessRequest_ACTION_EXPORT && q.Name == "":
		return m, s.Audit("back up access", "", err)
	case auditAction(q) != "":
		return m, s.Audit(auditAction(q), AuditObject(q), err)
	}
	return m, err
}

// RedactHotKeys removes the list of most frequently used keys from a topic description unless the client may
// read the topic, because keys are record data.
func (s *Session) RedactHotKeys(topic string, d *topics.TopicDescription) {
	if !s.principal.Allows(acl.Read, topic) {
		for i := range d.Ranges {
			d.Ranges[i].HotKey = nil
		}
	}
}
