//go:build ci

package kafka_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// restored starts another broker from a backup that it takes now.
func (b *testBroker) restored() *testBroker {
	dir := archive.InDirectory(vfs.NewMem(), "backups")
	_, err := dir.Create(b.t.Context(), b.node.Manifests, archive.Config{})
	check(b.t, err)
	return startBroker(b.t, func(cfg *node.Config, _ *kafka.Config) {
		_, err := dir.Restore(b.t.Context(), archive.Target{FS: cfg.FS, Path: cfg.Dir})
		check(b.t, err)
	})
}

func (c rawConn) epoch() int32 {
	req := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}
	return roundTrip[*kmsg.MetadataResponse](c, req).Topics[0].Partitions[0].LeaderEpoch
}

func (c rawConn) epochEnd(partition, current, epoch int32) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	return roundTrip[*kmsg.OffsetForLeaderEpochResponse](c, &kmsg.OffsetForLeaderEpochRequest{Version: 4, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{
		Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: partition, CurrentLeaderEpoch: current, LeaderEpoch: epoch}},
	}}}).Topics[0].Partitions[0]
}

func (c rawConn) wantEpochEnd(partition, epoch int32, end int64, last int32) {
	c.t.Helper()
	if got := c.epochEnd(partition, -1, epoch); got.ErrorCode != 0 || got.EndOffset != end || got.LeaderEpoch != last {
		c.t.Errorf("epoch %d of partition %d: got %+v, want the end %d of epoch %d", epoch, partition, got, end, last)
	}
}

// pollFor returns the offsets that a consumer gets within d, and those to which it has returned after a loss.
func pollFor(t *testing.T, c *kgo.Client, d time.Duration) (offsets, resets []int64) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	for ctx.Err() == nil {
		fetches := c.PollFetches(ctx)
		fetches.EachRecord(func(r *kgo.Record) { offsets = append(offsets, r.Offset) })
		if loss, ok := errors.AsType[*kgo.ErrDataLoss](fetches.Err()); ok {
			resets = append(resets, loss.ResetTo)
		}
	}
	return offsets, resets
}

func TestConsumerThatOutlivesRestoreSkipsNothing(t *testing.T) {
	for lost, wantResets := range map[int][]int64{0: nil, 2: {3}, 9: {3}} {
		synctest.Test(t, func(t *testing.T) {
			old := startBroker(t)
			old.partitioned("t", 1)
			old.fill("t", 1, 3)
			next := old.restored()
			old.fill("t", 1, lost)
			next.fill("t", 1, 4)
			var site atomic.Pointer[pipenet.Network]
			site.Store(old.network)
			consumer := old.client(kgo.ConsumeTopics("t"), kgo.Dialer(func(ctx context.Context, network, to string) (net.Conn, error) {
				return site.Load().Dial(ctx, network, to)
			}))
			if offsets, _ := pollFor(t, consumer, time.Second); len(offsets) != 3+lost {
				t.Fatalf("got the offsets %v before the restore", offsets)
			}
			site.Store(next.network)
			check(t, old.server.Shutdown(t.Context()))
			if offsets, resets := pollFor(t, consumer, time.Minute); !slices.Equal(offsets, []int64{3, 4, 5, 6}) || !slices.Equal(resets, wantResets) {
				t.Errorf("with %d lost records: got the offsets %v and the resets %v", lost, offsets, resets)
			}
		})
	}
}

func TestEpochEndsSurviveGrowthCompactionAndRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		var epochs []int32
		for round := range int32(3) { // each cluster writes two records, with a split between them
			if round > 0 {
				b = b.restored()
			}
			c := b.dial()
			epochs = append(epochs, c.epoch())
			c.wantProduced("a record", "t", batchWithKey([]byte("k"), 1), nil)
			b.growTo(2 << round)
			c.wantProduced("a record", "t", batchWithKey([]byte("k"), 1), nil)
		}
		verify := func(wantRecords int) {
			t.Helper()
			c := b.dial()
			for i, epoch := range epochs {
				c.wantEpochEnd(0, epoch, int64(2*i+2), epoch)
			}
			c.wantEpochEnd(7, epochs[0], 0, epochs[0])
			c.wantEpochEnd(0, epochs[0]+1, 2, epochs[0])
			c.wantEpochEnd(0, epochs[2]+1, 4, epochs[1])
			c.wantEpochEnd(0, -1, -1, -1)
			if first, end := c.listOffsets(7, -2)[0], c.listOffsets(7, -1)[0]; first.LeaderEpoch != epochs[0] || end.LeaderEpoch != epochs[2] {
				t.Errorf("got the bounds %+v and %+v with the epochs %v", first, end, epochs)
			}
			batches := c.fetchBatches(fetchRequest("t", 0, 0))
			wrong := func(b kmsg.RecordBatch) bool { return b.PartitionLeaderEpoch != epochs[b.FirstOffset/2] }
			if len(batches) != wantRecords || slices.ContainsFunc(batches, wrong) {
				t.Errorf("got %+v, want %d batches with the epochs %v", batches, wantRecords, epochs)
			}
		}
		verify(6)
		b.dial().setConfig("t", "cleanup.policy", "compact,delete")
		b.dial().setConfig("t", "max.compaction.lag.ms", "60000")
		virtual.Sleep(3 * time.Minute)
		verify(1)

		b.dial().setConfig("t", "retention.ms", "1000")
		virtual.Sleep(3 * time.Minute)
		b.wantOffsets(api.KafkaEarliest, 6)
		c := b.dial()
		c.wantEpochEnd(0, epochs[0], 3, epochs[0]) // only the ends of the ranges are still known
		c.wantEpochEnd(0, epochs[2], 6, epochs[2])
	})
}

func TestRequestsFromBeforeRestoreAreChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		b.fill("t", 1, 3)
		old := b.dial().epoch()
		b = b.restored()
		b.fill("t", 1, 4)
		c := b.dial()
		now := c.epoch()
		for epoch, want := range map[int32]error{-1: nil, 0: nil, now: nil, old: kerr.FencedLeaderEpoch, now + 1: kerr.UnknownLeaderEpoch} {
			fetch := fetchRequest("t", 5, 0)
			fetch.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch
			expectCode(t, roundTrip[*kmsg.FetchResponse](c, fetch).Topics[0].Partitions[0].ErrorCode, want)
			list := &kmsg.ListOffsetsRequest{Version: 7, Topics: []kmsg.ListOffsetsRequestTopic{{
				Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: epoch}},
			}}}
			expectCode(t, roundTrip[*kmsg.ListOffsetsResponse](c, list).Topics[0].Partitions[0].ErrorCode, want)
			expectCode(t, c.epochEnd(0, epoch, old).ErrorCode, want)
		}
		expectCode(t, c.epochEnd(1, now, old).ErrorCode, kerr.UnknownTopicOrPartition)

		commit := func(member string, generation int32, offset int64, epoch int32) int16 {
			req := commitRequest("g", "t", 0, offset)
			req.MemberID, req.Generation, req.Topics[0].Partitions[0].LeaderEpoch = member, generation, epoch
			return c.commit(req)
		}
		expectCode(t, commit("", -1, 3, old), nil)
		expectCode(t, commit("", -1, 4, old), kerr.OffsetOutOfRange)
		j := c.joinAlone("g", "t", 0)
		expectCode(t, commit(j.MemberID, j.Generation, 4, old), kerr.IllegalGeneration)
		if got := c.committed("g", "t", 0); got != 3 {
			t.Errorf("the group is at offset %d, want 3", got)
		}
		for _, epoch := range []int32{-1, 0, now} {
			expectCode(t, commit(j.MemberID, j.Generation, 5, epoch), nil)
		}
	})
}

func TestMemberFromBeforeRestoreCannotCommitWithoutEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		b.fill("t", 1, 3)
		c := b.dial()
		commit := func(group string, j *kmsg.JoinGroupResponse, offset int64) int16 {
			req := commitRequest(group, "t", 0, offset)
			req.MemberID, req.Generation, req.Topics[0].Partitions[0].LeaderEpoch = j.MemberID, j.Generation, -1
			return c.commit(req)
		}
		members := map[string]*kmsg.JoinGroupResponse{"old": c.joinAlone("old", "t", 0)}
		expectCode(t, commit("old", members["old"], 2), nil)
		next := b.restored()
		members["later"] = c.joinAlone("later", "t", 0)
		next.fill("t", 1, 4)
		c = next.dial()
		for group, want := range map[string]int64{"old": 2, "later": -1} {
			j := members[group]
			expectCode(t, c.heartbeat(group, j), kerr.UnknownMemberID)
			if commit(group, j, 5) == 0 {
				t.Errorf("group %s accepted a lost offset", group)
			}
			c.joinAlone(group, "t", 0) // it may get the old member's generation
			expectCode(t, commit(group, j, 5), kerr.UnknownMemberID)
			if got := c.committed(group, "t", 0); got != want {
				t.Errorf("group %s is at offset %d, want %d", group, got, want)
			}
		}
	})
}

func TestIdempotentProducerContinuesAfterRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		b.dial().mustProduce(newBatch(7, 0, "a", "b"))
		b = b.restored()
		c := b.dial()
		c.wantProduced("the batch after a lost one", "t", newBatch(7, 3, "d"), kerr.OutOfOrderSequenceNumber)
		c = b.dial()
		c.mustProduce(newBatch(7, 0, "a", "b"))
		c.mustProduce(newBatch(7, 2, "c"))
		b.wantEnd("t", 3)
	})
}

func TestFailoverKeepsEpochAndItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startCluster(t)
		nodes[0].partitioned("t", 1)
		epoch, c := nodes[0].dial().epoch(), nodes[0].dial()
		c.mustProduce(newBatch(7, 0, "a", "b"))
		for _, b := range nodes {
			b.dial().wantEpochEnd(0, epoch, 2, epoch)
		}
		c.mustProduce(newBatch(7, 2, "c"))
		id := c.describe("t", false).Partitions[0].Leader
		leader := slices.IndexFunc(nodes, func(b *testBroker) bool { return b.admin.Kafka().Brokers().Self == id })
		check(t, nodes[leader].node.Close())
		for _, b := range slices.Delete(nodes, leader, leader+1) {
			b.dial().wantEpochEnd(0, epoch, 3, epoch)
			if got := b.dial().epoch(); got != epoch {
				t.Errorf("the epoch went from %d to %d", epoch, got)
			}
		}
	})
}

func TestEpochsAwaitUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		b.fill("t", 1, 1)
		backend := api.NodeBackend(b.node)
		backend.State = &levelBackend{backend.State, feature.Partitions.Level()}
		server, err := kafka.New(kafka.Config{Address: address, Service: api.New(api.Config{Backend: backend})})
		check(t, err)
		mixed := &testBroker{t: t, network: pipenet.New()}
		ln := mixed.network.Listen(address)
		go func() { _ = server.Serve(ln) }()
		t.Cleanup(func() { check(t, server.Shutdown(context.Background())) })
		for want, c := range map[int32]rawConn{-1: mixed.dial(), 1: b.dial()} {
			got := [...]int32{c.epoch(), c.listOffsets(7, -1)[0].LeaderEpoch, c.fetchBatches(fetchRequest("t", 0, 0))[0].PartitionLeaderEpoch}
			if got != [...]int32{want, want, want} {
				t.Errorf("Metadata, ListOffsets and Fetch have the epochs %v, want %d", got, want)
			}
		}
	})
}
