package api

import (
	"context"
	"strings"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/status"
)

// Session is one client's access to the broker. It is safe for concurrent use. Its permissions and quotas are fixed;
// when they change, the session is over and the client must log in again.
type Session struct {
	service *Service
	backend *Backend
	login   *authz.Session
	who     *acl.Principal
	meter   quota.Meter
	// backups returns the same backend on each call.
	backups func() BackupBackend
	// conn is the connection that the client logged in on. It is nil for a session of Service.Login.
	conn *Connection
	// admission is set only in the per-request sessions that Admit returns. It records that the request's quota
	// was checked in advance.
	admission *admission
}

// Over returns a context that is canceled when the client's credentials expire or are revoked, or its permissions or
// quotas change. The server must then stop serving the session.
func (s *Session) Over() context.Context { return s.login.Over }

// ErrSessionOver is the error for a request that is interrupted because its session is over. The client can log in
// again and retry.
var ErrSessionOver = status.New(status.Unavailable, "the client's permissions have changed")

// Close ends the session. It is idempotent.
func (s *Session) Close() { s.login.Close() }

// Name returns the name of the client's identity, which is empty on a broker without authentication.
func (s *Session) Name() string { return s.who.Name }

// Tenant returns the client's tenant.
func (s *Session) Tenant() string { return s.who.Tenant }

// isUnrestricted reports whether the broker runs without authentication.
func (s *Session) isUnrestricted() bool { return !s.login.Authenticated() }

// Permission is what an operation requires of a client.
type Permission uint8

// The permissions. The first five apply to a topic, and the others to the whole cluster.
const (
	// MayDescribe is implied by every permission on the topic.
	MayDescribe Permission = iota
	MayRead
	MayWrite
	// MayShare allows consuming through groups and queues. To inspect them, see viewPermission.
	MayShare
	MayManage

	MayMonitor
	MayBackUp
	MayAdminister
	// MayManageAccess is held by administrators of the cluster, and by those of a tenant for their own tenant.
	MayManageAccess
)

// clusterPermissions has the name of each permission on the cluster, and the roles that grant it.
var clusterPermissions = [...]struct{ name, needs string }{
	MayMonitor:      {"monitor", "the monitor or admin role"},
	MayBackUp:       {"backup", "the backup or admin role"},
	MayAdminister:   {"administer", "the admin role"},
	MayManageAccess: {"manage_access", "the admin role or a tenant administrator"},
}

var topicRights = [...]acl.Rights{MayDescribe: 0, MayRead: acl.Read, MayWrite: acl.Write, MayShare: acl.Share, MayManage: acl.Manage}

// OnTopic reports whether p applies to a topic.
func (p Permission) OnTopic() bool { return int(p) < len(topicRights) }

// Authorize returns nil if the client has the permission, and otherwise audits the refusal. For a permission on the
// cluster, topic is only logged. Operations call it themselves; a server needs it only for its own endpoints.
func (s *Session) Authorize(p Permission, topic string) error {
	switch {
	case p.OnTopic():
		return s.check(p, topic, "")
	case p == MayBackUp:
		return s.login.AuthorizeBackup()
	case s.hasRole(p):
		return nil
	}
	return s.login.Audit("administer", topic, status.New(status.NotPermitted,
		"%s does not have permission for this cluster operation: %s is required", s.who.Name, clusterPermissions[p].needs))
}

// hasRole reports whether the client has a permission on the cluster.
func (s *Session) hasRole(p Permission) bool {
	switch {
	case s.who.Admin, p == MayMonitor && s.who.Monitor:
		return true
	case p == MayBackUp:
		return s.who.Backup
	}
	return p == MayManageAccess && s.who.TenantAdmin
}

// resolve checks a permission on *topic, and qualifies the name with the client's tenant.
func (s *Session) resolve(p Permission, topic *string) error { return s.resolveStream(p, topic, "") }

// resolveStream checks a permission on one Durable Stream of a topic, or on the whole topic if the stream name
// is empty. It also qualifies the topic name with the client's tenant.
func (s *Session) resolveStream(p Permission, topic *string, stream string) error {
	err := s.check(p, *topic, stream)
	if *topic = s.who.Resolve(*topic); err == nil {
		s.conn.recordUse(p, *topic)
	}
	return err
}

// check returns nil if the client has a permission on a topic or on one of its streams, and otherwise audits the
// refusal.
func (s *Session) check(p Permission, topic, stream string) error {
	if scope := s.login.Scope; scope != nil && !scope.Allows(s.shortName(topic), stream) {
		return s.RefuseReadToken(topic)
	}
	return s.login.Authorize(topicRights[p], topic)
}

// tryResolve is like resolve, but only reports whether the client has the permission on the topic. It is for
// fast paths: on false, the caller falls back to the slow path, which audits the refusal and returns the error.
func (s *Session) tryResolve(p Permission, topic *string) bool {
	if !s.allows(p, *topic) {
		return false
	}
	*topic = s.who.Resolve(*topic)
	s.conn.recordUse(p, *topic)
	return true
}

// allows reports whether the client has a permission on a topic, without side effects. It is false for a read token.
func (s *Session) allows(p Permission, topic string) bool {
	return s.login.Scope == nil && s.who.Allows(topicRights[p], topic)
}

// shortName removes the client's tenant and the default namespace from a topic name.
func (s *Session) shortName(topic string) string {
	return strings.TrimPrefix(topic, s.who.Tenant+"/"+catalog.DefaultNamespace+"/")
}

// TopicName validates a topic name and returns the form in which responses show it. It shortens the name only for
// clients of the default tenant, because for other clients default/default/orders and orders are different topics.
func (s *Session) TopicName(name string) (string, error) {
	if name == acl.AuditTopic {
		return name, nil
	}
	parsed, err := catalog.ParseName(name)
	if s.who.Tenant == catalog.DefaultTenant {
		name = parsed.Short()
	}
	return name, err
}

// Lookup returns the type and settings of a topic on which the client has the permission p. A server that needs
// them to parse a request passes the permission that the request requires. An unauthorized client then gets the
// same error and audit entry as for the request itself.
func (s *Session) Lookup(ctx context.Context, p Permission, topic string) (TopicInfo, error) {
	if err := s.resolve(p, &topic); err != nil {
		return TopicInfo{}, err
	}
	t, err := s.metadata(ctx, topic)
	if err != nil {
		return TopicInfo{}, err
	}
	return TopicInfo{Name: t.Name.Short(), ID: t.ID, Type: t.Type, Settings: t.Settings, Created: t.Created}, nil
}

func (s *Session) metadata(ctx context.Context, topic string) (*catalog.Topic, error) {
	if !s.login.ReadsAudit(topic) {
		return s.backend.Reader.Topic(topic)
	}
	t, err := s.backend.Reader.AuditTopic(ctx)
	if err != nil {
		return nil, err
	}
	return t.Info(), nil
}

// redactCursorError replaces the message of a cursor error with a generic one, except for administrators. The
// original names the topic that issued the cursor, which the client may not be allowed to see.
func (s *Session) redactCursorError(err error) error {
	if err == nil || s.who.Admin {
		return err
	}
	if code := status.CodeOf(err); code == status.CursorInvalid || code == status.CursorTopicGone {
		return status.New(code, "%s", status.Lookup(code).Description())
	}
	return err
}
