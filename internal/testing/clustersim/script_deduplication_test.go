//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// TestBusyTopicLeavesOthersTheirMessageIDs offers a busy topic far more message IDs than the brokers have memory for, before
// and after a failover. Only that topic's window may shrink, and its writers must be told.
func TestBusyTopicLeavesOthersTheirMessageIDs(t *testing.T) {
	const share, added = 64 << 10, 100
	p := plan{nodes: 3, latency: time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour, deduplicationBytes: share}
	simulate(t, p, func(w *world) {
		n1 := w.machines[0]
		w.createAt(n1, "busy", client.TopicLog, "duplicate-window=1h")
		w.createAt(n1, "sums", client.TopicCounter)
		warned := map[string]bool{}
		c, err := client.Dial(w.ctx, w.machines[1].name+nativePort, client.WithDialer((&endpoint{net: w.net, host: "client"}).dial),
			client.WithoutRouting(), client.OnShortDuplicateWindow(func(topic string, _ time.Duration) { warned[topic] = true }))
		w.must(err)
		w.clients = append(w.clients, c)
		for round := range 2 {
			clear(warned)
			w.eventually("flood", func(ctx context.Context) error { return floodWithIDs(ctx, c, "busy", round) })
			for i := range added {
				w.eventually("add", func(ctx context.Context) error { return addOnce(ctx, c, fmt.Sprint(i)) })
			}
			if sum, err := c.Counter("sums").Get(w.ctx, []byte("k")); sum != 2*added || !warned["busy"] || warned["sums"] {
				w.failf("message-ids", "round %d: the sum is %d, want %d, error %v; short windows: %v", round, sum, 2*added, err, warned)
			}
			w.expectShareAtMost("deduplication", share)
			n1.held++
			n1.kill(false)
		}
	})
}

func floodWithIDs(ctx context.Context, c *client.Client, topic string, round int) error {
	records := make([]record.Record, 5000)
	for i := range records {
		records[i].Headers = []record.Header{record.MessageID(fmt.Sprint(round, "-", i))}
	}
	_, err := c.Produce(ctx, topic, records...)
	return err
}

// addOnce adds 1 with a message ID, and 1 in a transaction with that ID.
func addOnce(ctx context.Context, c *client.Client, id string) error {
	if _, err := c.Counter("sums").Add(ctx, []byte("k"), 1, client.MessageID(id)); err != nil {
		return err
	}
	var tx client.Tx
	tx.Add("sums", []byte("k"), 1)
	_, err := c.Commit(ctx, &tx, id)
	return err
}

func (w *world) expectShareAtMost(share string, limit float64) {
	for _, m := range w.machines {
		if shares, _ := m.memoryInUse(); shares[share] > limit { // a stopped broker has no shares
			w.failf("over-budget", "%s uses %.0f bytes of the share %s, which has %.0f", m.name, shares[share], share, limit)
		}
	}
}
