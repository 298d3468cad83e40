//go:build ci

package node_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

func TestFollowerAtEndHasAllAcknowledgedRecords(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", nil)
		for i := range 12 {
			produceAll(t, c.nodes[0].Broker, "t", numbers(i, i+1))
			follower := c.nodes[1+i%2].Broker
			var d logreader.Delivery
			var err error
			if i%4 < 2 {
				d, err = follower.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t"})
			} else {
				s := subscribe(t, follower, logreader.SubscribeRequest{Topic: "t"})
				s.Grant(100, 1<<20)
				d, err = s.Next(t.Context())
				s.Close()
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := values(t, d); d.AtEnd && len(got) != i+1 {
				t.Fatalf("a follower reports the end after %v, but %d records were acknowledged", got, i+1)
			}
		}
	})
}

func TestForwardedKeyReadsSurviveSplitsAndMerges(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		first := c.nodes[0].Broker
		createKeyed(t, first, "c", catalog.Cache)
		put(t, first, "c", "k", "v")
		ctx, stop := context.WithCancel(t.Context())
		var readers sync.WaitGroup
		defer readers.Wait()
		defer stop()
		for _, m := range c.nodes {
			readers.Go(func() {
				for ctx.Err() == nil {
					if v, err := m.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte("k")}); err != nil || string(v.Value) != "v" {
						t.Errorf("read: %q, %v", v.Value, err)
						return
					}
				}
			})
			readers.Go(func() {
				for ctx.Err() == nil {
					if page, err := m.Keys.ScanKeys(t.Context(), kv.KeyScan{Topic: "c", KeysOnly: true}); err != nil || len(page.Items) != 1 {
						t.Errorf("scan: %d keys, %v", len(page.Items), err)
						return
					}
				}
			})
		}
		for range 4 {
			if err := first.Topics.Admin().SplitTopic(t.Context(), "c", nil); err != nil {
				t.Fatal(err)
			}
			if err := first.Topics.Admin().MergeTopic(t.Context(), "c"); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// replicaCommitted returns the commit offset of a broker's replica of the only range of a topic.
func replicaCommitted(t *testing.T, b *node.Broker, name string) ident.Offset {
	t.Helper()
	topic, err := b.Topics.Lookup(name)
	if err != nil {
		t.Fatal(err)
	}
	topic.Refresh()
	part := topic.ActiveRanges()[0].LocalReplica()
	if part == nil {
		topic.ActiveRanges()[0].ForgetTrimmed() // takes the range's lock, which attaches the replica
		return 0
	}
	part.Lock()
	defer part.Unlock()
	end, _ := part.Readable(topic.Info().Ranges[0].Open.ID)
	return end
}

func TestSurvivorServesCommittedRecordsOnly(t *testing.T) {
	t.Parallel()
	for i, role := range []string{"leader", "follower", "restarted leader", "restarted follower"} {
		survivor, restart := i%2, i >= 2
		t.Run(role, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *testCluster) {
				first, b := c.nodes[0].Broker, c.nodes[survivor].Broker
				create(t, first, "t", nil)
				createKeyed(t, first, "c", catalog.Cache)
				produceAll(t, first, "t", numbers(0, 10))
				_, middle := readAll(t, first, "t", logreader.Start{}, 0)
				produceAll(t, first, "t", numbers(10, 20))
				put(t, first, "c", "k", "committed")
				topic, err := first.Topics.Lookup("t")
				if err != nil {
					t.Fatal(err)
				}
				committed := topic.Log().Segments().Committed(topic.Info().Ranges[0]).Offset
				stale := func() (string, error) {
					v, err := b.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte("k"), By: topics.Stale})
					return string(v.Value), err
				}
				// Neither check asks the leader, so a follower's high watermark stays at the beginning.
				eventually(t, "the commit offsets at the survivor", func() bool {
					got, err := stale()
					return err == nil && got == "committed" && replicaCommitted(t, b, "t") >= committed
				})

				c.partition(c.nodes[survivor])
				var writers sync.WaitGroup
				writers.Go(func() {
					if produce(b, "t", "uncommitted") == nil {
						t.Error("an append was acknowledged without a majority")
					}
				})
				if _, err := write(b, leader.KeyWrite{Topic: "c", Key: []byte("k"), Value: []byte("uncommitted")}); err == nil {
					t.Error("a put was acknowledged without a majority")
				}
				writers.Wait()

				if restart {
					served := len(b.Topics.AllTopics())
					if err := b.Close(); err != nil {
						t.Fatal(err)
					}
					c.begin(survivor)
					b = c.nodes[survivor].Broker
					eventually(t, "the replay of the catalog", func() bool { return len(b.Topics.AllTopics()) >= served })
				}

				var end string
				for _, read := range []struct {
					start logreader.Start
					first int
				}{
					{logreader.Start{Kind: logreader.StartCursor, Cursor: middle}, 10},
					{logreader.Start{}, 0},
					{logreader.Start{Kind: logreader.StartTime, Time: 1}, 0},
				} {
					d, err := b.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t", Start: read.start})
					if err != nil || d.AtEnd {
						t.Fatalf("fetch from %+v: AtEnd %v, %v; want records and no end", read.start, d.AtEnd, err)
					}
					same(t, values(t, d), numbers(read.first, 20))
					end = d.Cursor
				}
				for _, start := range []logreader.Start{{Kind: logreader.StartCursor, Cursor: end}, {Kind: logreader.StartEnd}} {
					if _, err := b.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t", Start: start}); status.CodeOf(err) != status.Unavailable {
						t.Errorf("fetch at the unconfirmed end: %v, want unavailable", err)
					}
				}
				if got, err := stale(); err != nil || got != "committed" {
					t.Errorf("stale read: %q, %v", got, err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
				defer cancel()
				if v, err := b.Keys.ReadKey(ctx, kv.KeyRead{Topic: "c", Key: []byte("k")}); err == nil {
					t.Errorf("a plain read returned %q without a majority", v.Value)
				}
			})
		})
	}
}
