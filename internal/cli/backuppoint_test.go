package cli_test

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// withoutTopic is a cluster in which the records of the topic with the given ID are unavailable.
type withoutTopic struct {
	*client.Admin
	id string
}

func (c withoutTopic) BackupRecords(ctx context.Context, p client.BackupPart) (client.BackupRecords, error) {
	if fmt.Sprintf("%x", p.Topic) == c.id {
		return client.BackupRecords{}, status.New(status.Unavailable, "the topic's node is down")
	}
	return c.Admin.BackupRecords(ctx, p)
}

func TestCommandsShowPartialBackup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var made []archive.Created
	synctest.Test(t, func(t *testing.T) {
		c := quiretest.New(t).Client()
		orders, err := c.Admin().CreateTopic(t.Context(), "orders", client.TopicConfig{})
		if err != nil {
			t.Fatal(err)
		}
		for _, unavailable := range []string{"", orders.ID} {
			<-time.After(time.Hour)
			if _, err := c.Produce(t.Context(), "orders", record.Record{}); err != nil {
				t.Fatal(err)
			}
			done, err := backup.NewDir(vfs.Default, dir).Create(t.Context(), withoutTopic{c.Admin(), unavailable}, archive.Config{})
			if err != nil {
				t.Fatal(err)
			}
			made = append(made, done)
		}
	})
	complete, partial := made[0].Name, made[1].Name
	expect := func(want string, args ...string) {
		t.Helper()
		var out bytes.Buffer
		if exit := cli.Main(t.Context(), append([]string{"backup"}, args...), nil, &out, &out, nil); exit != 0 || !regexp.MustCompile(want).Match(out.Bytes()) {
			t.Errorf("%v: exit status %d and output\n%s\nwant %s", args, exit, &out, want)
		}
	}
	expect(complete+` .* complete\n`+partial+` .* partial, stale: orders\n`, "list", dir)
	expect(`"partial":false}\n.*"as_of":"2000-01-01T02:.*"partial":true,"stale":\[{"topic":"orders","as_of":"2000-01-01T01:`, "list", dir, "--json")
	expect(`(?s)PARTIAL.*orders is stale: it is as of 2000-01-01T01:.*--backup `+complete+`.*restored `+partial+`.* as-of=2000-01-01T02:\S+ partial=true\n`,
		"restore", dir, "--data", filepath.Join(t.TempDir(), "data"))
}
