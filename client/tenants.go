package client

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Quota maps limit names to values. "storage" (in bytes) and "topics" apply to the whole cluster. "connections"
// and the per-second rates "write-records", "write-bytes" and "read-bytes" apply to each broker. In an update,
// 0 removes a limit and omitted limits are unchanged.
//
// A client that exceeds a rate is throttled. A call fails with [github.com/quirelog/quire/status.Quota] if it
// cannot wait long enough, or if it is a write and the storage quota is exhausted.
type Quota map[string]uint64

// Tenant is an isolated set of topics and identities. Its topics are named TENANT/NAMESPACE/TOPIC, and its
// identities cannot see other tenants' topics.
type Tenant struct {
	Name  string
	Quota Quota
	// Topics is the number of topics. StoredBytes is their total size, not counting replication.
	Topics, StoredBytes uint64
}

// CreateTenant creates a tenant. The boolean result reports whether the broker requires authentication, without
// which quotas are not enforced.
func (c *Client) CreateTenant(ctx context.Context, name string, q Quota) (authRequired bool, err error) {
	return c.putQuota(ctx, quirev1.AccessRequest_ACTION_CREATE_TENANT, name, q)
}

// SetTenantQuota updates the quota shared by a tenant's identities. Their clients reconnect. The boolean result
// is the same as for [Client.CreateTenant].
func (c *Client) SetTenantQuota(ctx context.Context, name string, q Quota) (authRequired bool, err error) {
	return c.putQuota(ctx, quirev1.AccessRequest_ACTION_SET_TENANT_QUOTA, name, q)
}

// SetQuota updates the quota of an identity. Its clients reconnect. The boolean result is the same as for
// [Client.CreateTenant].
func (c *Client) SetQuota(ctx context.Context, name string, q Quota) (authRequired bool, err error) {
	return c.putQuota(ctx, quirev1.AccessRequest_ACTION_SET_QUOTA, name, q)
}

func (c *Client) putQuota(ctx context.Context, action quirev1.AccessRequest_Action, name string, q Quota) (authRequired bool, err error) {
	m, err := c.access(ctx, &quirev1.AccessRequest{Action: action, Name: name, Quota: q}, "changing "+name)
	return m.GetAsked(), err
}

// DeleteTenant deletes a tenant. It fails with [github.com/quirelog/quire/status.ConditionFailed] if the tenant
// still has topics or identities.
func (c *Client) DeleteTenant(ctx context.Context, name string) error {
	_, err := c.access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_DELETE_TENANT, Name: name}, "deleting "+name)
	return err
}

// ListTenants returns all tenants if the caller is an administrator. Other callers get only their own tenant,
// with counts that cover the topics they have a permission on.
func (c *Client) ListTenants(ctx context.Context) ([]Tenant, error) {
	m, err := c.access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_LIST_TENANTS}, "listing tenants")
	if err != nil {
		return nil, err
	}
	list := make([]Tenant, len(m.Tenants))
	for i, t := range m.Tenants {
		list[i] = Tenant{Name: t.Name, Quota: t.Quota, Topics: t.Topics, StoredBytes: t.StoredBytes}
	}
	return list, nil
}
