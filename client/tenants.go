package client

import (
	"context"
	"iter"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Quota maps limit names, such as [QuotaStorage], to values. In an update, 0 removes a limit and omitted limits
// are unchanged.
//
// A client that exceeds a rate is throttled. A call fails with [github.com/quirelog/quire/status.Quota] if it
// cannot wait long enough, or if it is a write and the storage quota is exhausted.
type Quota map[string]uint64

// The limits in a [Quota]. Storage and topics apply to the whole cluster, and the others to each broker.
const (
	QuotaStorage      = "storage" // bytes, not counting replication
	QuotaTopics       = "topics"
	QuotaConnections  = "connections"
	QuotaWriteRecords = "write-records" // per second
	QuotaWriteBytes   = "write-bytes"   // per second
	QuotaReadBytes    = "read-bytes"    // per second
)

// Tenant is an isolated set of topics and identities. Its topics are named TENANT/NAMESPACE/TOPIC, and its
// identities cannot see other tenants' topics, except through a [TopicShare].
type Tenant struct {
	Name  string
	Quota Quota
	// Topics is the number of topics. StoredBytes is their total size with the data of their groups and queues,
	// not counting replication.
	Topics, StoredBytes uint64
}

// QuotaResult is the result of setting a quota.
type QuotaResult struct {
	// AuthRequired reports whether the broker requires authentication. If it does not, quotas are not enforced.
	AuthRequired bool
}

// CreateTenant creates a tenant with the given quota, which may be nil.
func (a *Admin) CreateTenant(ctx context.Context, name string, q Quota) (QuotaResult, error) {
	return a.putQuota(ctx, quirev1.AccessRequest_ACTION_CREATE_TENANT, name, q)
}

// SetTenantQuota updates the quota shared by a tenant's identities. Their clients reconnect.
func (a *Admin) SetTenantQuota(ctx context.Context, name string, q Quota) (QuotaResult, error) {
	return a.putQuota(ctx, quirev1.AccessRequest_ACTION_SET_TENANT_QUOTA, name, q)
}

// SetIdentityQuota updates the quota of an identity. Its clients reconnect.
func (a *Admin) SetIdentityQuota(ctx context.Context, name string, q Quota) (QuotaResult, error) {
	return a.putQuota(ctx, quirev1.AccessRequest_ACTION_SET_QUOTA, name, q)
}

func (a *Admin) putQuota(ctx context.Context, action quirev1.AccessRequest_Action, name string, q Quota) (QuotaResult, error) {
	m, err := a.access(ctx, &quirev1.AccessRequest{Action: action, Name: name, Quota: q}, "setting the quota of "+name)
	return QuotaResult{AuthRequired: m.GetAsked()}, err
}

// DeleteTenant deletes a tenant. It fails with [github.com/quirelog/quire/status.ConditionFailed] if the tenant
// still has topics or identities.
func (a *Admin) DeleteTenant(ctx context.Context, name string) error {
	_, err := a.access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_DELETE_TENANT, Name: name}, "deleting "+name)
	return err
}

// Tenants returns an iterator over all tenants if the caller is an administrator. Other callers get only their
// own tenant, with counts that cover the topics they have a permission on. The iteration stops after an error.
func (a *Admin) Tenants(ctx context.Context) iter.Seq2[Tenant, error] {
	return onePage(ctx, a.listTenants)
}

func (a *Admin) listTenants(ctx context.Context) ([]Tenant, error) {
	m, err := a.access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_LIST_TENANTS}, "listing tenants")
	if err != nil {
		return nil, err
	}
	list := make([]Tenant, len(m.Tenants))
	for i, t := range m.Tenants {
		list[i] = Tenant{Name: t.Name, Quota: t.Quota, Topics: t.Topics, StoredBytes: t.StoredBytes}
	}
	return list, nil
}
