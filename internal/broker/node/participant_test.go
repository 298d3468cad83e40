//go:build ci

package node_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// participant is partition 0 of the topic "t" on one broker. Each producer has one transaction, which has no entry.
type participant struct {
	topics.Partition
	t *testing.T
}

// participantOn returns that partition, and makes the broker resolve transactions with the given marker, or leave them open.
func participantOn(t *testing.T, b *node.Broker, marker kafkatxn.Step) participant {
	b.Topics.SetTxnResolver(func(context.Context, kafkatxn.Txn) (kafkatxn.Step, error) { return marker, nil })
	return participant{partitionOf(t, b, "t", 0), t}
}

func participantsOf(t *testing.T, c *testCluster) (list []participant) {
	for _, n := range c.nodes {
		list = append(list, participantOn(t, n.Broker, 0))
	}
	return list
}

func (p participant) try(producer int64, s kafkatxn.Step) error {
	done := make(chan error, 1)
	p.Step(kafkatxn.Txn{Name: kafkatxn.Name{Identity: "me", ID: "job"}, Producer: producer, Number: 1}, s, func(err error) { done <- err })
	return <-done
}

func (p participant) step(producer int64, s kafkatxn.Step) {
	p.t.Helper()
	if err := p.try(producer, s); err != nil {
		p.t.Fatal(err)
	}
}

// start begins a producer's transaction, and writes two records at an offset.
func (p participant) start(producer int64, offset int) {
	p.t.Helper()
	p.step(producer, kafkatxn.Begin)
	expectOffset(p.t, offset, p.Partition, kafkaPiece(batch.KafkaMark{ID: p.ProducerID(producer, "me"), Transactional: true}, "v0", "v1"))
}

func (p participant) knows(stable, end int64, spans int) bool {
	v, _ := p.Topic().TxnView(p.Range())
	return v != nil && v.Stable == stable && v.End == end && v.Spans.Len() == spans
}

func (p participant) expect(stable, end int64, spans int) {
	p.t.Helper()
	if err := p.Sync(p.t.Context()); err != nil || !p.knows(stable, end, spans) {
		v, _ := p.Topic().TxnView(p.Range())
		p.t.Fatalf("got %+v and %v, want the stable offset %d, the end %d and %d spans", v, err, stable, end, spans)
	}
}

func TestEveryNodeSeesAcknowledgedMarkers(t *testing.T) {
	for _, replicas := range []string{"1", "3"} {
		t.Run(replicas, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *testCluster) {
				create(t, c.nodes[0].Broker, "t", map[string]string{"partitions": "1", "replicas": replicas})
				on := participantsOf(t, c)
				if v, err := on[1].Topic().SyncTxnView(t.Context(), on[1].Range()); v != nil || err != nil {
					t.Fatalf("a topic without transactions has the view %+v; error %v", v, err)
				}
				on[1].start(1, 0)
				on[2].start(2, 2)
				on[0].start(3, 4)
				on[2].step(2, kafkatxn.Abort)
				for _, p := range on {
					p.expect(0, 6, 1)
					d, err := p.TxnProducers(t.Context())
					if err != nil || len(d.Producers) != 3 || d.Producers[1].First != 4 || d.Producers[1].Txn.ID != "job" || d.Producers[2].LastSequence != 1 {
						t.Fatalf("got %+v and %v, want two open transactions and an ended one", d, err)
					}
				}
				alterT(t, c.nodes[0].Broker, "partitions", "2")
				on[1].step(1, kafkatxn.Commit)
				for _, p := range on {
					p.expect(4, 6, 1)
				}
				on[2].Watch()
				synctest.Wait()
				on[1].step(3, kafkatxn.Abort)
				if virtual.Sleep(10 * time.Millisecond); !on[2].knows(6, 6, 2) {
					t.Error("a waiting node has not received the marker")
				}
			})
		})
	}
}

func TestNewLeaderResolvesIdlePartition(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", map[string]string{"partitions": "1"})
		on := participantsOf(t, c)
		on[0].start(1, 0)
		c.partition(c.nodes[0])
		led := func() []topics.PartitionTxns {
			return append(c.nodes[1].Topics.LedTxns(), c.nodes[2].Topics.LedTxns()...)
		}
		eventually(t, "a new leader reports the transaction", func() bool { return len(led()) == 1 && len(led()[0].Producers) == 1 })
		participantOn(t, c.nodes[1].Broker, kafkatxn.Abort)
		participantOn(t, c.nodes[2].Broker, kafkatxn.Abort)
		eventually(t, "it aborts the transaction", func() bool { return led()[0].Spans == 1 })
		on[2].expect(2, 2, 1)
		if err := on[0].Sync(t.Context()); err == nil {
			t.Error("the deposed leader has confirmed its view")
		}
	})
}

func TestTransactionsSurviveRestartsAndTrims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, map[string]string{"partitions": "1"})
		restart := func() participant {
			b.restart()
			return participantOn(t, b.Broker, 0)
		}
		p := participantOn(t, b.Broker, 0)
		p.start(1, 0)
		p.start(2, 2)
		p.step(1, kafkatxn.Abort)
		p = restart()
		p.expect(2, 4, 1)
		if err := p.Trim(t.Context(), -1); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(leader.SpanGrace / 2)
		p = restart()
		p.expect(2, 4, 1)
		virtual.Sleep(leader.SpanGrace + 10*time.Second)
		p.expect(2, 4, 0)
		p.step(2, kafkatxn.Commit)
		p.expect(4, 4, 0)
	})
}

func TestFollowerFreesTrimmedSpans(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", map[string]string{"partitions": "1"})
		on := participantsOf(t, c)
		on[0].start(1, 0)
		on[0].step(1, kafkatxn.Abort)
		on[1].expect(2, 2, 1)
		if err := on[0].Trim(t.Context(), -1); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the span is freed without a reader", func() bool { return on[1].knows(2, 2, 0) })
	})
}

func TestFullDiskAcceptsMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &fullCache{t: t, disk: faultfs.New(faultfs.Config{Capacity: 6 << 20})}
		c.start()
		create(t, c.Broker, "t", map[string]string{"partitions": "1"})
		p := participantOn(t, c.Broker, 0)
		p.start(1, 0)
		c.takeFreeSpace()
		eventually(t, "begins are rejected", func() bool {
			_, _ = appendPieces(p.Partition, kafkaPiece(batch.KafkaMark{}, numbers(0, 5000)...))
			return status.CodeOf(p.try(2, kafkatxn.Begin)) == status.DiskFull
		})
		p.step(1, kafkatxn.Commit)
		_, end := p.Bounds()
		p.expect(end, end, 0)
	})
}
