package client

import (
	"context"

	"github.com/quirelog/quire/internal/wire/quirev1"
)

// Quota has limits by their names: storage (bytes) and topics in the whole cluster; connections, and write-records,
// write-bytes and read-bytes a second, at each broker. In a change, 0 removes a limit and what is not named stays.
//
// A client that is over a rate waits and goes on. A call that has too little time for that, and a write when the
// storage is used up, fail with the code quota.
type Quota map[string]uint64

// Tenant has topics, named TENANT/NAMESPACE/TOPIC, and identities that see no others.
type Tenant struct {
	Name  string
	Quota Quota
	// Topics counts its topics, and StoredBytes is the size of one copy of them.
	Topics, StoredBytes uint64
}

// CreateTenant creates a tenant. asked is as with [Client.Grant]: without logins no quota applies.
func (c *Client) CreateTenant(ctx context.Context, name string, q Quota) (asked bool, err error) {
	return c.putQuota(ctx, quirev1.AccessRequest_ACTION_CREATE_TENANT, name, q)
}

// SetTenantQuota changes the quota that the identities of a tenant share. Their clients connect again.
func (c *Client) SetTenantQuota(ctx context.Context, name string, q Quota) (asked bool, err error) {
	return c.putQuota(ctx, quirev1.AccessRequest_ACTION_SET_TENANT_QUOTA, name, q)
}

// SetQuota changes the quota of an identity. Its clients connect again.
func (c *Client) SetQuota(ctx context.Context, name string, q Quota) (asked bool, err error) {
	return c.putQuota(ctx, quirev1.AccessRequest_ACTION_SET_QUOTA, name, q)
}

func (c *Client) putQuota(ctx context.Context, action quirev1.AccessRequest_Action, name string, q Quota) (asked bool, err error) {
	m, err := c.access(ctx, &quirev1.AccessRequest{Action: action, Name: name, Quota: q}, "changing "+name)
	return m.GetAsked(), err
}

// DeleteTenant deletes a tenant. It is condition_failed while that has topics or identities.
func (c *Client) DeleteTenant(ctx context.Context, name string) error {
	_, err := c.access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_DELETE_TENANT, Name: name}, "deleting "+name)
	return err
}

// ListTenants lists all tenants for an administrator. Others get their own, with the topics counted that they have a
// right on.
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
