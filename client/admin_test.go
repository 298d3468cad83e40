package client_test

import (
	"context"
	"maps"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/status"
)

// dialDaemon returns a client of a full broker. Unlike an embedded one, it has tenants and identities.
func dialDaemon(t *testing.T) *client.Client {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	ready, ended := make(chan string, 1), make(chan error, 1)
	go func() {
		defer close(ready)
		ended <- daemon.Run(ctx, daemon.Config{
			Node:   node.Config{Dir: "data", FS: vfs.NewMem(), Store: storage.Config{JournalFileBytes: 1 << 20, BallastReserve: -1}},
			Listen: "127.0.0.1:0",
			Ready:  func(at daemon.Addresses) { ready <- at.Native.String() },
		})
	}()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	addr, started := <-ready
	if !started {
		t.FailNow()
	}
	c, err := client.Dial(ctx, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestQuotaConstantsAreAccepted(t *testing.T) {
	admin := dialDaemon(t).Admin()
	quota := client.Quota{
		client.QuotaStorage: 1 << 30, client.QuotaTopics: 2, client.QuotaConnections: 3,
		client.QuotaWriteRecords: 4000, client.QuotaWriteBytes: 5 << 20, client.QuotaReadBytes: 6 << 20,
	}
	if _, err := admin.CreateTenant(t.Context(), "acme", quota); err != nil {
		t.Fatal(err)
	}
	tenants, err := client.Collect(admin.Tenants(t.Context()))
	if err != nil || len(tenants) == 0 || !maps.Equal(tenants[0].Quota, quota) {
		t.Errorf("Tenants = %+v, %v, want acme with %v", tenants, err, quota)
	}
}

func TestCollectReturnsTheListsError(t *testing.T) {
	identities, err := client.Collect(quiretest.New(t).Client().Admin().Identities(t.Context()))
	if identities != nil || status.CodeOf(err) != status.NotSupported {
		t.Errorf("Identities of an embedded broker = %v, %v, want not_supported", identities, err)
	}
}
