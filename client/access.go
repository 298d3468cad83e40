package client

import (
	"context"
	"crypto/tls"
	"iter"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// Access describes the permissions of an identity or, if Role is set, of a role.
type Access struct {
	Name string
	Role bool
	// Allow lists permission rules. A rule is a list of permissions, a colon, and a topic name or a prefix
	// ending in *, for example "read,write:orders.*". The permissions are read, write, share, manage and
	// script.
	Allow []string
	// Roles lists the assigned roles: the built-in "admin" and "monitor", or user-defined ones.
	Roles []string
	// Tokens lists the identity's login tokens. Roles have none.
	Tokens []AccessToken
	// External indicates that the identity authenticates with an externally issued certificate for its name.
	External bool
	// Tenant is the tenant that the identity belongs to, or empty for the default tenant. It cannot be changed.
	// Short topic names in the identity's rules and requests are resolved within this tenant.
	Tenant string
	// Quota is the identity's own quota, which applies in addition to the tenant's.
	Quota Quota
	// TenantAdmin makes the identity an administrator of its tenant. It has all permissions on the tenant's topics,
	// and manages the tenant's identities and shares. The names of identities that it creates start with "TENANT/".
	TenantAdmin bool
}

// AccessToken is the metadata of a login token. The token itself is returned only once, by [Admin.Grant].
type AccessToken struct {
	ID      string
	Created time.Time
	// Expires is the expiry time, or zero if the token never expires.
	Expires time.Time
	// Used is the day of the last login with this token, or zero if it was never used.
	Used time.Time
}

// GrantResult is the result of [Admin.Grant].
type GrantResult struct {
	// URL is an address for [Dial] that contains the new token, which cannot be retrieved again. It lists this
	// client's addresses and those of other nodes, so it keeps working while a node is down. It is empty for roles
	// and external identities.
	URL string
	// AuthRequired reports whether the broker requires authentication. A broker that is reachable only from its
	// own host does not.
	AuthRequired bool
}

// Grant creates an identity or a role, or issues an additional token for an existing identity. The life
// argument is the token's lifetime; 0 means that it never expires. If any of who.Allow, who.Roles and
// who.TenantAdmin is set, those three fields replace the current permissions.
func (a *Admin) Grant(ctx context.Context, who Access, life time.Duration) (GrantResult, error) {
	return a.grant(ctx, who, life, false)
}

// CreateAccess is like [Admin.Grant], but fails with [status.ConditionFailed] if the identity or role exists.
func (a *Admin) CreateAccess(ctx context.Context, who Access, life time.Duration) (GrantResult, error) {
	return a.grant(ctx, who, life, true)
}

func (a *Admin) grant(ctx context.Context, who Access, life time.Duration, ifAbsent bool) (GrantResult, error) {
	m, err := a.access(ctx, &quirev1.AccessRequest{
		Action: quirev1.AccessRequest_ACTION_CREATE, Name: who.Name, Role: who.Role, Allow: who.Allow, Roles: who.Roles, External: who.External,
		ExpiresS: uint64(max(life, 0) / time.Second), Tenant: who.Tenant, Quota: who.Quota, TenantAdmin: who.TenantAdmin,
		IfAbsent: ifAbsent,
	}, "creating "+who.Name)
	if err != nil || who.Role || who.External {
		return GrantResult{AuthRequired: m.GetAsked()}, err
	}
	url := tlsconf.URL(m.Login, tlsconf.AddressList(a.c.cfg.addrs, a.c.link.known()), m.Pin)
	return GrantResult{URL: url, AuthRequired: m.Asked}, nil
}

// Revoke revokes the token with the given ID. If token is empty, it deletes the identity or role and all its
// permissions. Affected clients are disconnected within a second.
func (a *Admin) Revoke(ctx context.Context, who Access, token string) error {
	_, err := a.access(ctx, &quirev1.AccessRequest{
		Action: quirev1.AccessRequest_ACTION_REVOKE, Name: who.Name, Role: who.Role, Token: token,
	}, "revoking "+who.Name)
	return err
}

// Identities returns an iterator over the identities and roles, with their permissions. The iteration stops after
// an error.
func (a *Admin) Identities(ctx context.Context) iter.Seq2[Access, error] {
	return onePage(ctx, a.listIdentities)
}

func (a *Admin) listIdentities(ctx context.Context) ([]Access, error) {
	m, err := a.access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_LIST}, "listing identities")
	if err != nil {
		return nil, err
	}
	list := make([]Access, len(m.Identities))
	for i, id := range m.Identities {
		list[i] = Access{
			Name: id.Name, Role: id.Role, Allow: id.Allow, Roles: id.Roles, External: id.External, Tenant: id.Tenant, Quota: id.Quota,
			TenantAdmin: id.TenantAdmin,
		}
		for _, t := range id.Tokens {
			one := AccessToken{ID: t.Id, Created: time.UnixMicro(t.CreatedUs)}
			if t.ExpiresUs != 0 {
				one.Expires = time.UnixMicro(t.ExpiresUs)
			}
			if t.UsedUs != 0 {
				one.Used = time.UnixMicro(t.UsedUs)
			}
			list[i].Tokens = append(list[i].Tokens, one)
		}
	}
	return list, nil
}

// ExplainAccess reports whether the named identity has a permission on a topic, and which rule decides it. An
// empty name means the client's own identity.
func (a *Admin) ExplainAccess(ctx context.Context, name, right, topic string) (allowed bool, why string, err error) {
	m, err := a.access(ctx, &quirev1.AccessRequest{
		Action: quirev1.AccessRequest_ACTION_EXPLAIN, Name: name, Right: right, Topic: topic,
	}, "checking the permissions of "+name)
	return m.GetAllowed(), m.GetWhy(), err
}

// Authority returns the cluster's CA certificate in PEM format, for programs that need it as a file. Between
// [StartCA] and [SwitchCA] it returns the old and the new certificate, and afterwards only the new one. It fails with
// [status.NotSupported] if the connection does not use TLS.
func (a *Admin) Authority(ctx context.Context) ([]byte, error) {
	p := newRetryState(ctx)
	cn, err := a.c.link.get(ctx, &p)
	if err != nil {
		return nil, err
	}
	secure, ok := cn.nc.(*tls.Conn)
	if !ok {
		return nil, status.New(status.NotSupported, "the connection does not use TLS, so the broker has no CA certificate to return")
	}
	chain := secure.ConnectionState().PeerCertificates
	last := chain[len(chain)-1]
	m, err := a.rotate(ctx, &quirev1.RotationRequest{}, "reading the cluster's CA")
	switch pin := tlsconf.Pin(last); {
	case err != nil && status.CodeOf(err) != status.NotSupported:
		return nil, err
	case pin == m.GetPin(), pin == m.GetNextPin():
		return m.Certificates, nil
	}
	return tlsconf.PEM(last), nil // the broker is older, or has presented an external certificate
}

func (a *Admin) access(ctx context.Context, req *quirev1.AccessRequest, doing string) (*quirev1.AccessResponse, error) {
	resp := new(quirev1.AccessResponse)
	err := a.c.request(ctx, req, resp, doing)
	return resp, err
}
