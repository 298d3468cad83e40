//go:build ci

package backup_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

func TestRestoredIndexedLogKeepsDeletesAndExpiries(t *testing.T) {
	c, ctx := newCluster(t), t.Context()
	if _, err := c.Admin().CreateTopic(ctx, "accounts", client.TopicConfig{Settings: map[string]string{"key-index": "true"}}); err != nil {
		t.Fatal(err)
	}
	keys := c.Cache("accounts")
	_, expiring := keys.Put(ctx, []byte("ada"), []byte("1"), client.TTL(time.Hour))
	_, deleted := keys.Put(ctx, []byte("bob"), []byte("2"))
	want, _, err := keys.Get(ctx, []byte("ada"))
	if err := errors.Join(expiring, deleted, err, keys.Delete(ctx, []byte("bob"))); err != nil {
		t.Fatal(err)
	}
	dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
	if _, err := dir.Create(ctx, c.Admin(), archive.Config{}); err != nil {
		t.Fatal(err)
	}
	done, err := dir.RestoreTopics(ctx, backup.TopicTarget{Client: c.Client, Topic: "accounts", As: "again"})
	if err != nil || done.Topics[0].Records != 3 {
		t.Fatalf("%+v, %v", done, err)
	}
	items, err := client.Collect(c.Cache("again").Scan(ctx, nil))
	if err != nil || len(items) != 1 || items[0].Expires.IsZero() || !items[0].Expires.Equal(want.Expires) {
		t.Errorf("the restored keys are %+v, want only %+v; error %v", items, want, err)
	}
}
