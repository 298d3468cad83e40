package client

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Login describes a client's own identity, and the broker that it is connected to.
type Login struct {
	// Name is empty if the broker does not require authentication.
	Name, Tenant string
	// Method is "token", "external" or "none".
	Method string
	// Expires is when the credentials expire, or zero for never.
	Expires time.Time
	// Node and Cluster are empty for a standalone broker.
	Node, Cluster string
	// Version is the broker's version, and FeatureLevel the level that all nodes support.
	Version      string
	FeatureLevel int
	// HTTP lists the addresses of the nodes' HTTP servers as host:port, that of the responding node first.
	HTTP        []string
	Permissions []PermissionCheck
}

// Lacks reports whether the broker has checked the permission and found that the client does not have it. topic is
// empty for a permission on the cluster. Use it to skip an optional request whose denial would be audited.
func (l *Login) Lacks(permission, topic string) bool {
	return slices.ContainsFunc(l.Permissions, func(p PermissionCheck) bool {
		return p.Permission == permission && p.Topic == topic && !p.Allowed
	})
}

// PermissionCheck reports whether a client has a permission.
type PermissionCheck struct {
	// Permission is "read", "write", "share" or "manage" if Topic is set. Otherwise it is "monitor", "backup",
	// "administer" or "manage_access".
	Permission, Topic string
	Allowed           bool
	// Needs names the role or permission that the client lacks.
	Needs string
}

// Whoami returns the client's identity with its permissions on the cluster and on up to 100 topics, which need not
// exist. Every client may call it.
func (a *Admin) Whoami(ctx context.Context, topics ...string) (Login, error) {
	var m quirev1.WhoamiResponse
	err := a.c.request(ctx, &quirev1.WhoamiRequest{Topics: topics}, &m, "describing the client's identity")
	l := Login{
		Name: m.Name, Tenant: m.Tenant, Method: m.Method, Node: m.Node, Cluster: m.Cluster,
		Version: m.Version, FeatureLevel: int(m.Level), HTTP: m.Http,
	}
	if m.ExpiresUs != 0 {
		l.Expires = time.UnixMicro(m.ExpiresUs)
	}
	for _, p := range m.Permissions {
		l.Permissions = append(l.Permissions, PermissionCheck{p.Permission, p.Topic, p.Allowed, p.Needs})
	}
	return l, err
}
