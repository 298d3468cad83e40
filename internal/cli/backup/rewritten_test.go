package backup_test

import (
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
)

// Redis streams are rewritten after the open segment has been copied, and the older segments disappear. Retention that
// is switched on for a moment stands in for the trim.
func TestBackupIncludesRewrittenRedisStreams(t *testing.T) {
	const topic = catalog.RedisStreamTopic
	c := newCluster(t)
	settings := map[string]string{"segment-bytes": "65536", "key-index": "true"}
	if _, err := c.Admin().CreateTopic(t.Context(), topic, client.TopicConfig{Settings: settings}); err != nil {
		t.Fatal(err)
	}
	produce := func(key string, n int) {
		for range n {
			if _, err := c.Produce(t.Context(), topic, record.Record{Key: []byte(key), Value: make([]byte, 20_000)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	retain := func(bytes string) {
		if _, err := c.Admin().AlterTopic(t.Context(), topic, map[string]string{"retention-bytes": bytes}); err != nil {
			t.Fatal(err)
		}
	}
	from := &moving{cluster: c, late: true, write: func() { produce("original", 20) }, happen: func() {
		produce("copy", 1)
		retain("100000")
		c.until("a trim", func(d *client.TopicDescription) bool { return d.Ranges[0].Start > 0 }, topic)
		retain("0")
	}}
	dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
	if _, err := dir.Create(t.Context(), from, backup.Config{}); err != nil {
		t.Fatal(err)
	}
	got, err := c.restored(dir).Fetch(t.Context(), topic, client.FromStart())
	if n := len(got.Records); err != nil || n == 0 || string(got.Records[n-1].Key) != "copy" {
		t.Errorf("the backup has %d records and does not end with the copy: %v", n, err)
	}
}
