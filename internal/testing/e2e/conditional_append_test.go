//go:build ci

package e2e

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Writers on all nodes append conditionally to one key while leaders are killed. Each record contains the
// version that its writer expected, which must be the version of the preceding record.
func TestConditionalAppendsSurviveKills(t *testing.T) {
	c := threeNodes(t)
	const topic = "accounts"
	key := []byte("ada")
	indexed := client.TopicConfig{Settings: map[string]string{"key-index": "true", "segment-bytes": "65536"}}
	if _, err := c.dial(c.nodes[0]).Admin().CreateTopic(t.Context(), topic, indexed); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var writing sync.WaitGroup
	var written atomic.Int64
	for _, m := range c.nodes {
		cl := c.dial(m)
		writing.Go(func() {
			known := ""
			for ctx.Err() == nil {
				expected := client.IfAbsent()
				if known != "" {
					expected = client.IfVersion(known)
				}
				version, err := cl.AppendIf(ctx, topic, []record.Record{{Key: key, Value: []byte(known)}}, expected)
				if err == nil {
					known = version
					written.Add(1)
					continue
				}
				if code := status.CodeOf(err); code == status.InvalidArgument || code == status.Internal {
					t.Error(err)
					return
				}
				if last, err := newest(ctx, cl, topic, key); err == nil {
					known = last
				}
			}
		})
	}
	goOn := func() {
		t.Helper()
		from := written.Load()
		eventually(t, "appends go on", func() bool { return written.Load() >= from+30 })
	}
	goOn()
	for _, m := range c.nodes[:2] {
		m.Kill()
		goOn()
		c.restart(m)
		goOn()
	}
	stop()
	writing.Wait()

	reading, err := c.dial().Read(t.Context(), topic, client.FromStart(), client.FilterKey(key))
	if err != nil {
		t.Fatal(err)
	}
	before, n := "", int64(0)
	for rec, err := range reading.All() {
		if err != nil {
			t.Fatal(err)
		}
		if string(rec.Value) != before {
			t.Fatalf("record %d was conditional on version %q, but the previous record has %q", n, rec.Value, before)
		}
		before = reading.Version()
		n++
	}
	if n < written.Load() {
		t.Errorf("got %d records, want at least %d", n, written.Load())
	}
}

// newest returns the version of a key's last record.
func newest(ctx context.Context, cl *client.Client, topic string, key []byte) (version string, err error) {
	reading, err := cl.Read(ctx, topic, client.FromStart(), client.FilterKey(key))
	if err != nil {
		return "", err
	}
	for _, e := range reading.All() {
		err = errors.Join(err, e)
	}
	return reading.Version(), err
}
