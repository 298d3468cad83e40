package client

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// Access is what somebody may do, or if it is a role, all who have that.
type Access struct {
	Name string
	Role bool
	// Allow are rules: rights, a colon, and a topic or the beginning of names with a * at its end, such as
	// read,write:orders.* The rights are read, write, share and manage.
	Allow []string
	// Roles are admin, monitor, and those that were made.
	Roles []string
	// Tokens are those with which somebody logs in. Roles have none.
	Tokens []AccessToken
	// External: somebody else says who this is, by a certificate that has the name.
	External bool
	// Tenant is the one that the identity belongs to for good; empty is the default one. Short names of topics, in its
	// rules and its requests, are those of that tenant.
	Tenant string
	// Quota is its own, beside that of its tenant.
	Quota Quota
}

// AccessToken is what is known of a token. The token itself is told only once.
type AccessToken struct {
	ID      string
	Created time.Time
	// Expires is zero for a token that does not.
	Expires time.Time
	// Used is when somebody logged in by it last, to the day; zero is never.
	Used time.Time
}

// Grant makes a name that may do something, or gives one that is there a further token, and tells the URL with which a
// client logs in by that. It is told only once. A Life of 0 is for ever. What is named of Allow and Roles takes the place
// of what there is. A role has no URL, nor has somebody external. asked says whether the broker wants to know who its clients are: one that only
// its own host reaches does not.
//
// The URL has the addresses that this client was given and those of other nodes, so it works while a node is down.
func (c *Client) Grant(ctx context.Context, a Access, life time.Duration) (url string, asked bool, err error) {
	m, err := c.access(ctx, &quirev1.AccessRequest{
		Action: quirev1.AccessRequest_ACTION_CREATE, Name: a.Name, Role: a.Role, Allow: a.Allow, Roles: a.Roles, External: a.External,
		ExpiresS: uint64(max(life, 0) / time.Second), Tenant: a.Tenant, Quota: a.Quota,
	}, "creating "+a.Name)
	if err != nil || a.Role || a.External {
		return "", m.GetAsked(), err
	}
	return transport.URL(m.Login, transport.AddressList(c.cfg.addrs, c.link.known()), m.Pin), m.Asked, nil
}

// Revoke takes a token away by its id, or if that is empty the name with all that it may do. Clients that are logged
// in by it lose their connections within a second.
func (c *Client) Revoke(ctx context.Context, a Access, token string) error {
	_, err := c.access(ctx, &quirev1.AccessRequest{
		Action: quirev1.AccessRequest_ACTION_REVOKE, Name: a.Name, Role: a.Role, Token: token,
	}, "revoking "+a.Name)
	return err
}

// ListAccess lists who may do what.
func (c *Client) ListAccess(ctx context.Context) ([]Access, error) {
	m, err := c.access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_LIST}, "listing who may do what")
	if err != nil {
		return nil, err
	}
	list := make([]Access, len(m.Identities))
	for i, id := range m.Identities {
		list[i] = Access{Name: id.Name, Role: id.Role, Allow: id.Allow, Roles: id.Roles, External: id.External, Tenant: id.Tenant, Quota: id.Quota}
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

// ExplainAccess says whether a name may do something to a topic, and which rule decides. An empty name is the client's.
func (c *Client) ExplainAccess(ctx context.Context, name, right, topic string) (allowed bool, why string, err error) {
	m, err := c.access(ctx, &quirev1.AccessRequest{
		Action: quirev1.AccessRequest_ACTION_EXPLAIN, Name: name, Right: right, Topic: topic,
	}, "explaining what "+name+" may do")
	return m.GetAllowed(), m.GetWhy(), err
}

// Authority is the certificate of the cluster's authority in PEM, for programs that want it as a file.
func (c *Client) Authority(ctx context.Context) ([]byte, error) {
	p := patienceOf(ctx)
	cn, err := c.link.get(ctx, &p)
	if err != nil {
		return nil, err
	}
	secure, ok := cn.nc.(*tls.Conn)
	if !ok {
		return nil, status.New(status.NotSupported, "this broker is reached without TLS, and shows no certificate")
	}
	chain := secure.ConnectionState().PeerCertificates
	return transport.PEM(chain[len(chain)-1]), nil
}

func (c *Client) access(ctx context.Context, req *quirev1.AccessRequest, doing string) (*quirev1.AccessResponse, error) {
	resp, level := new(quirev1.AccessResponse), uint32(2)
	if req.Action >= quirev1.AccessRequest_ACTION_SET_QUOTA || req.Tenant != "" || len(req.Quota) > 0 {
		level = 3
	}
	_, err := c.do(ctx, call{
		typ: wire.TypeAccessRequest, req: req, want: wire.TypeAccessResponse, resp: resp, level: level, doing: doing,
	})
	return resp, err
}
