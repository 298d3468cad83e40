package api

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/buildinfo"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Now returns the cluster time. Unlike the system clock, it is safe for computing when something is due.
func (s *Session) Now() time.Time { return s.backend.State.Now().Time() }

// maxWhoamiTopics limits the topics that one request can check.
const maxWhoamiTopics = 100

var version = sync.OnceValue(buildinfo.Version)

// Whoami describes the client and the broker, and checks the client's permissions on the cluster and on the given
// topics. It needs no permission and audits nothing. The result does not depend on whether a topic exists.
func (s *Session) Whoami(topics []string) (*quirev1.WhoamiResponse, error) {
	if len(topics) > maxWhoamiTopics {
		return nil, invalid("at most %d topics can be checked at once, got %d", maxWhoamiTopics, len(topics))
	}
	cluster := s.service.directory()
	m := &quirev1.WhoamiResponse{
		Name: s.Name(), Tenant: s.Tenant(), Method: s.login.Method(),
		Node: cluster.Self, Cluster: cluster.ID, Version: version(), Level: uint32(cluster.Level),
	}
	if expires := s.login.Expires(); !expires.IsZero() {
		m.ExpiresUs = expires.UnixMicro()
	}
	if own := s.service.cfg.HTTPAddress; own != "" {
		m.Http = append(m.Http, own)
	}
	for _, n := range cluster.Nodes {
		if n.Name != cluster.Self && n.HTTP != "" {
			m.Http = append(m.Http, n.HTTP)
		}
	}
	for p := MayMonitor; int(p) < len(clusterPermissions); p++ {
		m.Permissions = append(m.Permissions, permissionCheck(clusterPermissions[p].name, "", s.hasRole(p), clusterPermissions[p].needs))
	}
	for _, topic := range topics {
		if _, err := s.TopicName(topic); err != nil {
			return nil, err
		}
		for p := MayRead; p.OnTopic(); p++ {
			right := topicRights[p].String()
			m.Permissions = append(m.Permissions, permissionCheck(right, topic, s.allows(p, topic), "the "+right+" permission on "+topic))
		}
	}
	return m, nil
}

func permissionCheck(permission, topic string, allowed bool, needs string) *quirev1.PermissionCheck {
	if allowed {
		needs = ""
	}
	return &quirev1.PermissionCheck{Permission: permission, Topic: topic, Allowed: allowed, Needs: needs}
}

// CookieName returns the name of the login cookie, or "" if the broker accepts none.
func (s *Service) CookieName() string {
	if !s.RequiresLogin() || s.cfg.Guard == nil {
		return ""
	}
	return s.cfg.Guard.CookieName()
}

// NewCookie returns the value and the expiry of a login cookie for the session. The broker must require a login.
func (s *Session) NewCookie() (value string, expires time.Time, err error) {
	return s.login.NewCookie()
}

// directory returns the nodes of the cluster.
func (s *Service) directory() (d Directory) {
	if s.cfg.Cluster != nil {
		d = s.cfg.Cluster.Directory()
	}
	d.Level = cmp.Or(d.Level, feature.Latest)
	return d
}

// Liveness reports which brokers the cluster can reach, so that a client can leave a partitioned one. It needs no
// permission, because every client learns the brokers' addresses when it connects.
func (s *Session) Liveness(ctx context.Context) *quirev1.ClusterStatusResponse {
	return s.backend.Health.Liveness(ctx)
}

// HasToken reports whether credentials of the form NAME.TOKEN hold a token in Quire's format, which need not be valid.
func HasToken(login string) bool { return acl.Redact(login) != login }
