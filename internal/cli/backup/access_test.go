//go:build ci

package backup_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const testSecret = "the backup key of these tests, long enough"

// securedCluster is a broker with logins, a tenant, a role and an identity that takes backups.
type securedCluster struct {
	*server
	admin, cron *client.Client
	shopURL     string
}

func newSecuredCluster(t *testing.T, changes ...func(*daemon.Config)) *securedCluster {
	t.Helper()
	c := &securedCluster{server: serve(t, newDisk(), true, 0, changes...)}
	c.admin = dial(t, c.adminURL)
	_, err := c.admin.Admin().CreateTenant(t.Context(), "acme", client.Quota{"topics": 3})
	must(t, err)
	_, err = c.admin.Admin().CreateTopic(t.Context(), "acme/default/orders", client.TopicConfig{})
	must(t, err)
	grant(t, c.admin, client.Access{Name: "writer", Role: true, Allow: []string{"write:orders"}})
	c.shopURL = grant(t, c.admin, client.Access{Name: "shop", Tenant: "acme", Roles: []string{"writer"}, Quota: client.Quota{"connections": 9}})
	c.cron = dial(t, grant(t, c.admin, client.Access{Name: "cron", Roles: []string{"backup"}}))
	return c
}

func grant(t *testing.T, admin *client.Client, a client.Access) string {
	t.Helper()
	grant, err := admin.Admin().Grant(t.Context(), a, 0)
	must(t, err)
	return grant.URL
}

// backUp takes a backup with the backup role.
func (c *securedCluster) backUp() (*backup.Dir, archive.Created) {
	c.t.Helper()
	dir := backup.NewDir(newDisk(), "/b")
	created, err := dir.Create(c.t.Context(), c.cron.Admin(), archive.Config{})
	must(c.t, err)
	return dir, created
}

// at returns one of the cluster's URLs with the address of another broker.
func (c *securedCluster) at(other *server, url string) string {
	return strings.Replace(url, c.nativeAddr, other.nativeAddr, 1)
}

func restoreDisk(t *testing.T, dir *backup.Dir, key *acl.BackupKey, want archive.Coverage) *faultfs.FS {
	t.Helper()
	disk := newDisk()
	restored, err := dir.Restore(t.Context(), archive.Target{FS: disk, Path: "/data", Key: key})
	if err != nil || restored.AccessRestored != want {
		t.Fatalf("restore has coverage %d, want %d: %v", restored.AccessRestored, want, err)
	}
	return disk
}

// compareAccess checks that two clusters have the same tenants, quotas, roles and identities, apart from tokens.
func compareAccess(t *testing.T, a, b *client.Client) {
	t.Helper()
	var identities [2][]client.Access
	var tenants [2][]client.Tenant
	for i, c := range []*client.Client{a, b} {
		var err error
		identities[i], err = client.Collect(c.Admin().Identities(t.Context()))
		must(t, err)
		tenants[i], err = client.Collect(c.Admin().Tenants(t.Context()))
		must(t, err)
	}
	diff := cmp.Diff(identities[0], identities[1], cmpopts.IgnoreFields(client.Access{}, "Tokens")) +
		cmp.Diff(tenants[0], tenants[1], cmpopts.IgnoreFields(client.Tenant{}, "Topics", "StoredBytes"))
	if diff != "" {
		t.Error(diff)
	}
}

func TestRestoreWithKeyKeepsCredentials(t *testing.T) {
	c := newSecuredCluster(t)
	id, err := c.admin.Admin().SetBackupKey(t.Context(), testSecret)
	must(t, err)
	key, err := acl.DeriveBackupKey(testSecret)
	must(t, err)
	dir, created := c.backUp()
	if created.Access.KeyID() != id || created.Coverage() != archive.FullAccess {
		t.Fatalf("the backup has key %q, want %q", created.Access.KeyID(), id)
	}
	restored := serve(t, restoreDisk(t, dir, &key, archive.FullAccess), true, 0)
	if restored.adminURL != "" {
		t.Error("the restored cluster created another administrator")
	}
	admin := dial(t, c.at(restored, c.adminURL))
	compareAccess(t, c.admin, admin)
	_, err = dial(t, c.at(restored, c.shopURL)).Produce(t.Context(), "orders", record.Record{Value: []byte("x")})
	must(t, err)
	before, err := c.admin.Admin().Authority(t.Context())
	must(t, err)
	if after, err := admin.Admin().Authority(t.Context()); err != nil || !bytes.Equal(before, after) {
		t.Errorf("the CA certificate changed: %v", err)
	}
	next, err := backup.NewDir(newDisk(), "/b").Create(t.Context(), admin.Admin(), archive.Config{})
	if err != nil || next.Access.KeyID() != id {
		t.Errorf("a backup of the restored cluster has key %q, want %q: %v", next.Access.KeyID(), id, err)
	}
}

func TestRestoreWithoutKeyKeepsPermissionsOnly(t *testing.T) {
	c := newSecuredCluster(t)
	plain, created := c.backUp()
	if created.Coverage() != archive.AccessWithoutSecrets {
		t.Errorf("a backup without a key has coverage %d", created.Coverage())
	}
	_, err := c.admin.Admin().SetBackupKey(t.Context(), testSecret)
	must(t, err)
	encrypted, _ := c.backUp()
	for _, dir := range []*backup.Dir{plain, encrypted} {
		restored := serve(t, restoreDisk(t, dir, nil, archive.AccessWithoutSecrets), true, 0)
		admin := dial(t, restored.adminURL)
		compareAccess(t, c.admin, admin)
		list, err := client.Collect(admin.Admin().Identities(t.Context()))
		must(t, err)
		for _, a := range list {
			if a.Name != "admin" && len(a.Tokens) > 0 {
				t.Errorf("%s has a token", a.Name)
			}
		}
		_, err = dial(t, grant(t, admin, client.Access{Name: "shop"})).Produce(t.Context(), "orders", record.Record{Value: []byte("x")})
		must(t, err)
	}
	must(t, c.admin.Admin().RemoveBackupKey(t.Context()))
	if _, created := c.backUp(); created.Access.KeyID() != "" {
		t.Error("a backup has secrets after the key was removed")
	}
}

func TestWrongKeyFailsBeforeRestoreWrites(t *testing.T) {
	c := newSecuredCluster(t)
	_, err := c.admin.Admin().SetBackupKey(t.Context(), testSecret)
	must(t, err)
	dir, _ := c.backUp()
	disk := newDisk()
	_, err = dir.Restore(t.Context(), archive.Target{FS: disk, Path: "/data", Key: &acl.BackupKey{1}})
	if status.CodeOf(err) != status.InvalidArgument || disk.Changes() != 0 {
		t.Errorf("restore made %d changes and returned %v", disk.Changes(), err)
	}
}

func TestBackupRoleOnlyTakesBackups(t *testing.T) {
	c := newSecuredCluster(t)
	ctx, shop := t.Context(), dial(t, c.shopURL)
	errs := map[string]error{}
	_, errs["set the key"] = c.cron.Admin().SetBackupKey(ctx, testSecret)
	errs["remove the key"] = c.cron.Admin().RemoveBackupKey(ctx)
	_, errs["grant"] = c.cron.Admin().Grant(ctx, client.Access{Name: "cron", Roles: []string{"admin"}}, 0)
	_, errs["create a topic"] = c.cron.Admin().CreateTopic(ctx, "t", client.TopicConfig{})
	errs["grow vnodes"] = c.cron.Admin().GrowVnodes(ctx, 2)
	_, _, errs["export without the role"] = shop.Admin().BackupAccess(ctx, "")
	_, errs["read the catalog without the role"] = shop.Admin().BackupCatalog(ctx, "", "")
	_, errs["read records without the role"] = shop.Admin().BackupRecords(ctx, client.BackupPart{Topic: make([]byte, 16)})
	for what, err := range errs {
		if status.CodeOf(err) != status.NotPermitted {
			t.Errorf("%s: %v", what, err)
		}
	}
}
