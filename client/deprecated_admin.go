package client

import (
	"context"
	"iter"
	"time"
)

// AlterTopic is the former name of [Admin.AlterTopic].
//
// Deprecated: Use Admin.AlterTopic.
func (c *Client) AlterTopic(ctx context.Context, name string, changes map[string]string) (Topic, error) {
	return c.Admin().AlterTopic(ctx, name, changes)
}

// Authority is the former name of [Admin.Authority].
//
// Deprecated: Use Admin.Authority.
func (c *Client) Authority(ctx context.Context) ([]byte, error) { return c.Admin().Authority(ctx) }

// BackupAccess is the former name of [Admin.BackupAccess].
//
// Deprecated: Use Admin.BackupAccess.
func (c *Client) BackupAccess(ctx context.Context, after string) (page []byte, next string, err error) {
	return c.Admin().BackupAccess(ctx, after)
}

// BackupCatalog is the former name of [Admin.BackupCatalog].
//
// Deprecated: Use Admin.BackupCatalog.
func (c *Client) BackupCatalog(ctx context.Context, topic, after string) (BackupCatalog, error) {
	return c.Admin().BackupCatalog(ctx, topic, after)
}

// BackupRecords is the former name of [Admin.BackupRecords].
//
// Deprecated: Use Admin.BackupRecords.
func (c *Client) BackupRecords(ctx context.Context, p BackupPart) (BackupRecords, error) {
	return c.Admin().BackupRecords(ctx, p)
}

// CancelDrain is the former name of [Admin.CancelDrain].
//
// Deprecated: Use Admin.CancelDrain.
func (c *Client) CancelDrain(ctx context.Context, name string) error {
	return c.Admin().CancelDrain(ctx, name)
}

// CancelRebalance is the former name of [Admin.CancelRebalance].
//
// Deprecated: Use Admin.CancelRebalance.
func (c *Client) CancelRebalance(ctx context.Context) error { return c.Admin().CancelRebalance(ctx) }

// ClusterStatus is the former name of [Admin.ClusterStatus].
//
// Deprecated: Use Admin.ClusterStatus.
func (c *Client) ClusterStatus(ctx context.Context) (ClusterStatus, error) {
	return c.Admin().ClusterStatus(ctx)
}

// CompactTopic is the former name of [Admin.CompactTopic].
//
// Deprecated: Use Admin.CompactTopic.
func (c *Client) CompactTopic(ctx context.Context, name string) error {
	return c.Admin().CompactTopic(ctx, name)
}

// CreateTenant is the former name of [Admin.CreateTenant].
//
// Deprecated: Use Admin.CreateTenant.
func (c *Client) CreateTenant(ctx context.Context, name string, q Quota) (authRequired bool, err error) {
	res, err := c.Admin().CreateTenant(ctx, name, q)
	return res.AuthRequired, err
}

// CreateTopic is the former name of [Admin.CreateTopic].
//
// Deprecated: Use Admin.CreateTopic.
func (c *Client) CreateTopic(ctx context.Context, name string, cfg TopicConfig) (Topic, error) {
	return c.Admin().CreateTopic(ctx, name, cfg)
}

// DeleteTenant is the former name of [Admin.DeleteTenant].
//
// Deprecated: Use Admin.DeleteTenant.
func (c *Client) DeleteTenant(ctx context.Context, name string) error {
	return c.Admin().DeleteTenant(ctx, name)
}

// DeleteTopic is the former name of [Admin.DeleteTopic].
//
// Deprecated: Use Admin.DeleteTopic.
func (c *Client) DeleteTopic(ctx context.Context, name string) error {
	return c.Admin().DeleteTopic(ctx, name)
}

// DescribeTopic is the former name of [Admin.DescribeTopic].
//
// Deprecated: Use Admin.DescribeTopic.
func (c *Client) DescribeTopic(ctx context.Context, name string) (TopicDescription, error) {
	return c.Admin().DescribeTopic(ctx, name)
}

// DrainNode is the former name of [Admin.DrainNode].
//
// Deprecated: Use Admin.DrainNode.
func (c *Client) DrainNode(ctx context.Context, name string) error {
	return c.Admin().DrainNode(ctx, name)
}

// ExplainAccess is the former name of [Admin.ExplainAccess].
//
// Deprecated: Use Admin.ExplainAccess.
func (c *Client) ExplainAccess(ctx context.Context, name, right, topic string) (allowed bool, why string, err error) {
	return c.Admin().ExplainAccess(ctx, name, right, topic)
}

// Grant is the former name of [Admin.Grant].
//
// Deprecated: Use Admin.Grant.
func (c *Client) Grant(ctx context.Context, who Access, life time.Duration) (url string, authRequired bool, err error) {
	res, err := c.Admin().Grant(ctx, who, life)
	return res.URL, res.AuthRequired, err
}

// Groups is the former name of [Admin.Groups].
//
// Deprecated: Use Admin.Groups.
func (c *Client) Groups(ctx context.Context, topic string) iter.Seq2[string, error] {
	return c.Admin().Groups(ctx, topic)
}

// GrowVnodes is the former name of [Admin.GrowVnodes].
//
// Deprecated: Use Admin.GrowVnodes.
func (c *Client) GrowVnodes(ctx context.Context, to int) error { return c.Admin().GrowVnodes(ctx, to) }

// ListAccess is the former name of [Admin.Identities].
//
// Deprecated: Use Admin.Identities.
func (c *Client) ListAccess(ctx context.Context) ([]Access, error) {
	return c.Admin().listIdentities(ctx)
}

// ListTenants is the former name of [Admin.Tenants].
//
// Deprecated: Use Admin.Tenants.
func (c *Client) ListTenants(ctx context.Context) ([]Tenant, error) {
	return c.Admin().listTenants(ctx)
}

// MergeTopic is the former name of [Admin.MergeTopic].
//
// Deprecated: Use Admin.MergeTopic.
func (c *Client) MergeTopic(ctx context.Context, name string) error {
	return c.Admin().MergeTopic(ctx, name)
}

// Queues is the former name of [Admin.Queues].
//
// Deprecated: Use Admin.Queues.
func (c *Client) Queues(ctx context.Context, topic string) iter.Seq2[string, error] {
	return c.Admin().Queues(ctx, topic)
}

// ReassignTopic is the former name of [Admin.ReassignTopic].
//
// Deprecated: Use Admin.ReassignTopic.
func (c *Client) ReassignTopic(ctx context.Context, name string) error {
	return c.Admin().ReassignTopic(ctx, name)
}

// Rebalance is the former name of [Admin.Rebalance].
//
// Deprecated: Use Admin.Rebalance.
func (c *Client) Rebalance(ctx context.Context) error { return c.Admin().Rebalance(ctx) }

// RemoveBackupKey is the former name of [Admin.RemoveBackupKey].
//
// Deprecated: Use Admin.RemoveBackupKey.
func (c *Client) RemoveBackupKey(ctx context.Context) error { return c.Admin().RemoveBackupKey(ctx) }

// RemoveNode is the former name of [Admin.RemoveNode].
//
// Deprecated: Use Admin.RemoveNode.
func (c *Client) RemoveNode(ctx context.Context, name string) error {
	return c.Admin().RemoveNode(ctx, name)
}

// RemoveNodeAndLose is the former name of [Admin.ForceRemoveNode].
//
// Deprecated: Use Admin.ForceRemoveNode.
func (c *Client) RemoveNodeAndLose(ctx context.Context, name string) error {
	return c.Admin().ForceRemoveNode(ctx, name)
}

// RestripeTopic is the former name of [Admin.ReassignTopic].
//
// Deprecated: Use Admin.ReassignTopic.
func (c *Client) RestripeTopic(ctx context.Context, name string) error {
	return c.Admin().ReassignTopic(ctx, name)
}

// Revoke is the former name of [Admin.Revoke].
//
// Deprecated: Use Admin.Revoke.
func (c *Client) Revoke(ctx context.Context, who Access, token string) error {
	return c.Admin().Revoke(ctx, who, token)
}

// SetBackupKey is the former name of [Admin.SetBackupKey].
//
// Deprecated: Use Admin.SetBackupKey.
func (c *Client) SetBackupKey(ctx context.Context, secret string) (id string, err error) {
	return c.Admin().SetBackupKey(ctx, secret)
}

// SetQuota is the former name of [Admin.SetIdentityQuota].
//
// Deprecated: Use Admin.SetIdentityQuota.
func (c *Client) SetQuota(ctx context.Context, name string, q Quota) (authRequired bool, err error) {
	res, err := c.Admin().SetIdentityQuota(ctx, name, q)
	return res.AuthRequired, err
}

// SetTenantQuota is the former name of [Admin.SetTenantQuota].
//
// Deprecated: Use Admin.SetTenantQuota.
func (c *Client) SetTenantQuota(ctx context.Context, name string, q Quota) (authRequired bool, err error) {
	res, err := c.Admin().SetTenantQuota(ctx, name, q)
	return res.AuthRequired, err
}

// SplitTopic is the former name of [Admin.SplitTopic].
//
// Deprecated: Use Admin.SplitTopic.
func (c *Client) SplitTopic(ctx context.Context, name string, key []byte) error {
	return c.Admin().SplitTopic(ctx, name, key)
}

// SplitVnode is the former name of [Admin.SplitVnode].
//
// Deprecated: Use Admin.SplitVnode.
func (c *Client) SplitVnode(ctx context.Context, number int) error {
	return c.Admin().SplitVnode(ctx, number)
}

// Topics is the former name of [Admin.Topics].
//
// Deprecated: Use Admin.Topics.
func (c *Client) Topics(ctx context.Context, opts ...ListOption) iter.Seq2[Topic, error] {
	return c.Admin().Topics(ctx, opts...)
}
