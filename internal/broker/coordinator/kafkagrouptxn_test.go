package coordinator_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func groupTxn(producer int64) kafkatxn.Txn {
	return kafkatxn.Txn{Name: kafkatxn.Name{Tenant: catalog.DefaultTenant, ID: "tx"}, Producer: producer, Number: 1}
}

func (d *session) stepGroup(t kafkatxn.Txn, s kafkatxn.Step) {
	d.t.Helper()
	if err := d.StepKafkaGroup(d.t.Context(), "g", t, s); err != nil {
		d.t.Fatal(err)
	}
}

func (d *session) beginWithOffset(t kafkatxn.Txn, offset int64, want kafkagroup.Code) {
	d.t.Helper()
	d.stepGroup(t, kafkatxn.Begin)
	m := d.kafkaCommit("", "p", offset)
	m.Op, m.Txn = peerpb.KafkaGroupRequest_OP_TXN_COMMIT, rpc.KafkaTxnMessage(t)
	d.kafka(m, want)
}

func kafkaBeat(epoch int32) *peerpb.KafkaGroupRequest {
	m := kafkaRequest(peerpb.KafkaGroupRequest_OP_BEAT, "m")
	m.Generation, m.Beat = epoch, &peerpb.KafkaBeat{Named: &peerpb.KafkaTopicNames{Names: []string{"p"}}, Owned: &peerpb.KafkaAssignment{}}
	return m
}

func TestPendingOffsetsAndEpochsSurviveFailoversAndMoves(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.createPartitioned("p", 1)
		c.kafka(kafkaBeat(0), 0)
		move := func() {
			if _, err := c.Handle(t.Context(), coord.TypeMoveReader, &peerpb.MoveReaderRequest{Tenant: catalog.DefaultTenant, KafkaGroup: "g", Store: 2}); err != nil {
				t.Fatal(err)
			}
		}
		for i, event := range []func(){c.crash, func() { c.elect(1) }, move} {
			c.beginWithOffset(groupTxn(int64(i)), int64(i), 0)
			event()
			c.stepGroup(groupTxn(int64(i)), kafkatxn.Commit)
			c.expectKafkaOffset(int64(i))
			if res := c.kafka(kafkaBeat(1), 0); res.Generation != 1 || len(res.Beat.Assigned.Topics) != 1 {
				t.Fatalf("the heartbeat got %v", res)
			}
		}
	})
}

func TestRestoredKafkaGroupKeepsOnlyPendingOffsets(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.createPartitioned("p", 1)
		c.kafka(kafkaBeat(0), 0)
		c.beginWithOffset(groupTxn(1), 0, 0)
		c.epoch.Add(2 * catalog.MinRestoreEpochs)
		c.crash()
		c.kafka(kafkaBeat(1), kafkagroup.UnknownMemberID)
		c.stepGroup(groupTxn(1), kafkatxn.Commit)
		c.expectKafkaOffset(0)
		old := groupTxn(2)
		old.Timeline++
		c.beginWithOffset(old, 9, kafkagroup.InvalidProducerEpoch)
	})
}

func TestKafkaGroupResolvesTxnWithoutMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.createPartitioned("p", 1)
		if d.stepGroup(groupTxn(1), kafkatxn.Abort); d.kafkaGroups() != nil {
			t.Fatal("a marker has created a group")
		}
		d.beginWithOffset(groupTxn(1), 5, 0) // it has no entry, as after a late begin
		for _, want := range []int{1, 0} {
			virtual.Sleep(2500 * time.Millisecond)
			if got := d.kafka(kafkaRequest(peerpb.KafkaGroupRequest_OP_SUMMARIZE, ""), 0).Txns; len(got) != want {
				t.Fatalf("the open transactions are %v, want %d", got, want)
			}
		}
	})
}

func TestKafkaGroupStoresNothingNewBesideOlderNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openAs(t, vfs.NewMem(), 0, coordinator.Config{}, func(h *host) coordinator.Broker {
			h.level = feature.Partitions.Level()
			return h
		})
		_, joinErr := d.KafkaGroup(t.Context(), kafkaBeat(0))
		for _, err := range []error{joinErr, d.StepKafkaGroup(t.Context(), "g", groupTxn(1), kafkatxn.Begin)} {
			if status.CodeOf(err) != status.NotSupported || d.kafkaGroups() != nil {
				t.Errorf("got %v, and the groups %v", err, d.kafkaGroups())
			}
		}
	})
}
