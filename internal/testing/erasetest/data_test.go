//go:build ci

package erasetest

import (
	"strings"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
)

// secrets are the markers that writeData stores and deleteData deletes.
var secrets = []string{
	"secret-record", "secret-dead", "secret-reason", "secret-delayed", "secret-effect", "secret-message-id", "secret-discarded",
	"secret-key", "secret-deleted", "secret-overwritten", "secret-expired", "secret-counter", "secret-parent",
	"secret-trimmed", "secret-postponed", "secret-string", "secret-xdel", "secret-maxlen", "secret-stream",
}

const shortTTL = 5 * time.Second

func (c *cluster) produce(topic, value string, change ...func(*record.Record)) {
	c.t.Helper()
	r := record.Record{Key: []byte("k"), Value: []byte(value)}
	for _, f := range change {
		f(&r)
	}
	_, err := c.Produce(c.t.Context(), topic, r)
	must(c.t, err)
}

func delayed(r *record.Record) { r.NotBefore = time.Now().Add(30 * 24 * time.Hour) }

// claim returns the receipt of the next job of a topic's queue.
func (c *cluster) claim(topic string) string {
	c.t.Helper()
	jobs, err := c.Queue(topic, "q").Claim(c.t.Context(), 1, client.ClaimMaxWait(5*time.Second))
	if len(jobs) == 0 {
		c.t.Fatalf("no job in %s: %v", topic, err)
	}
	return jobs[0].Receipt
}

// writeData puts a secret into every kind of place, next to data that must stay.
func (c *cluster) writeData() {
	t, ctx := c.t, c.t.Context()
	for _, topic := range []string{"orders", "kept", "trimmed"} {
		c.create(topic, client.TopicLog)
	}
	c.produce("orders", "secret-delayed", delayed)
	c.produce("orders", "secret-dead")
	c.produce("orders", "secret-record", func(r *record.Record) { r.Headers = []record.Header{record.MessageID("secret-message-id")} })
	must(t, c.Queue("orders", "q").RejectWithReason(ctx, "secret-reason", c.claim("orders")))
	var tx client.Tx
	tx.Append("orders", record.Record{Value: []byte("secret-effect")})
	must(t, c.Queue("orders", "q").Commit(ctx, &tx, c.claim("orders")))

	c.produce("kept", "live-delayed", delayed)
	c.produce("kept", "live-dead")
	must(t, c.Queue("kept", "q").Reject(ctx, c.claim("kept")))

	c.produce("trimmed", "secret-postponed", delayed)
	c.produce("trimmed", "secret-discarded")
	c.produce("trimmed", "secret-trimmed")
	must(t, c.Queue("trimmed", "q").Reject(ctx, c.claim("trimmed")))

	// Each kind of obsolete value has its own cache, so that none is erased along with another.
	for _, topic := range []string{"deleted", "overwritten", "expired", "split"} {
		c.create(topic, client.TopicCache)
		c.put(topic, "live", "value")
	}
	c.put("deleted", "secret-key", "secret-deleted")
	c.put("overwritten", "k", "secret-overwritten")
	c.put("split", "k", "secret-parent")
	must(t, c.Admin().SplitTopic(ctx, "split", nil))
	c.create("counts", client.TopicCounter)
	for _, key := range []string{"live", "secret-counter", "live", "secret-counter"} {
		_, err := c.Counter("counts").Add(ctx, []byte(key), 2)
		must(t, err)
	}
	for _, command := range []string{
		"SET s secret-string", "XADD a 1-1 f secret-xdel", "XADD a 1-2 f live-entry", "XGROUP CREATE a g 0",
		"XADD b 1-1 f secret-maxlen", "XADD secret-stream 1-1 f v",
	} {
		c.redis(command)
	}
	c.put("expired", "k", "secret-expired", client.TTL(shortTTL))
	virtual.Sleep(2 * time.Second) // until the queues have stored their copies
	for _, m := range c.nodes {
		c.expectStored(m, secrets...)
	}
}

func (c *cluster) deleteData() {
	t, ctx := c.t, c.t.Context()
	virtual.Sleep(shortTTL)
	must(t, c.Admin().DeleteTopic(ctx, "orders"))
	_, err := c.Queue("trimmed", "q").DiscardAll(ctx)
	must(t, err)
	_, err = c.Admin().TrimTopic(ctx, "trimmed", client.FromEnd())
	must(t, err)
	must(t, c.Cache("deleted").Delete(ctx, []byte("secret-key")))
	c.put("overwritten", "k", "new")
	c.put("split", "k", "new")
	must(t, c.Counter("counts").Delete(ctx, []byte("secret-counter")))
	for _, command := range []string{"DEL s", "XDEL a 1-1", "XADD b MAXLEN 1 1-2 f v", "DEL secret-stream"} {
		c.redis(command)
	}
}

// expectErased checks that no disk and no new backup has a secret, and that the other data is intact.
func (c *cluster) expectErased() {
	c.t.Helper()
	t, ctx := c.t, c.t.Context()
	c.expectGone(c.nodes, secrets...)
	saved := &machine{name: "the backup", fs: faultfs.New(faultfs.Config{})}
	_, err := backup.NewDir(saved.fs, "/backup").Create(ctx, c.Admin(), archive.Config{})
	must(t, err)
	c.expectGone([]*machine{saved}, secrets...)
	c.expectStored(saved, "live-delayed", "live-dead", "live-entry")

	for _, topic := range []string{"deleted", "overwritten", "expired", "split"} {
		items, err := client.Collect(c.Cache(topic).Scan(ctx, nil))
		var got string
		for _, item := range items {
			got += string(item.Key) + "=" + string(item.Value) + " "
		}
		if want := map[bool]string{true: "k=new "}[topic == "overwritten" || topic == "split"] + "live=value "; err != nil || got != want {
			t.Errorf("cache %s has %q, want %q; error %v", topic, got, want, err)
		}
	}
	if sum, err := c.Counter("counts").Get(ctx, []byte("live")); sum != 4 {
		t.Errorf("the counter is %d, want 4; error %v", sum, err)
	}
	if dead, err := client.Collect(c.Queue("kept", "q").DeadLetters(ctx)); len(dead) != 1 {
		t.Errorf("the other queue has %d dead letters, want 1; error %v", len(dead), err)
	}
	if jobs, err := client.Collect(c.Queue("kept", "q").Delayed(ctx)); len(jobs) != 1 {
		t.Errorf("the other queue has %d delayed jobs, want 1; error %v", len(jobs), err)
	}
	if reply := c.redis("XREADGROUP GROUP g c STREAMS a >"); !strings.Contains(reply, "live-entry") {
		t.Errorf("the stream's group reads %q", reply)
	}
}
