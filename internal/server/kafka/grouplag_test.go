package kafka_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/state/diagnosis"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// readers returns the listing of groups, read one entry at a time.
func (b *testBroker) readers(req *quirev1.ListReaderLagRequest) (rows []string) {
	for req.Limit = 1; ; {
		page, err := b.admin.Admin().ListReaderLag(b.t.Context(), req)
		check(b.t, err)
		for _, r := range view.ReadersOf(page) {
			rows = append(rows, fmt.Sprintf("%s %s/%s lag=%d missed=%d members=%d %s%s", r.Kind, r.Topic, r.Name, r.Records, r.Missed, r.Members, r.State, r.Error))
		}
		if req.After = page.Next; page.Next == "" {
			return rows
		}
	}
}

func TestKafkaGroupsAreListedWithLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := prometheus.NewRegistry()
		b := startBroker(t, func(cfg *node.Config, _ *kafka.Config) { cfg.Registry = registry })
		for _, topic := range []string{"orders", "refunds"} {
			b.groupTopic(topic, 3)
			b.fill(topic, 3, 10)
		}
		_, err := b.admin.Groups().Reset(t.Context(), &quirev1.ResetGroupRequest{Topic: "orders", Group: "g"})
		check(t, err)
		c := b.dial()
		expectCode(t, c.commit(commitRequest("g", "orders", 0, 4)), nil)
		expectCode(t, c.commit(commitRequest("g", "orders", 2, 9)), nil)
		expectCode(t, c.commit(commitRequest("g", "refunds", 1, 2)), nil)
		expectCode(t, c.commit(commitRequest("h", "refunds", 1, 99)), nil)
		c.joinAlone("g", "orders", 1, 2)
		_, err = b.admin.Kafka().DeleteRecords(t.Context(), "refunds", 1, 5)
		check(t, err)
		want := []string{
			"group orders/g lag=30 missed=0 members=0 ",
			"kafka-group orders/g lag=7 missed=0 members=1 Stable",
			"kafka-group refunds/g lag=5 missed=3 members=0 Stable",
			"kafka-group refunds/h lag=0 missed=0 members=0 Empty",
		}
		if got := b.readers(&quirev1.ListReaderLagRequest{KafkaGroups: true}); !slices.Equal(got, want) {
			t.Errorf("the listing is %q", got)
		}
		if got := b.readers(&quirev1.ListReaderLagRequest{KafkaGroups: true, Topic: "refunds"}); !slices.Equal(got, want[2:]) {
			t.Errorf("the listing of one topic is %q", got)
		}
		if got := b.readers(&quirev1.ListReaderLagRequest{}); !slices.Equal(got, want[:1]) {
			t.Errorf("a released client gets %q", got)
		}
		d, err := b.admin.Groups().Describe(t.Context(), &quirev1.DescribeGroupRequest{Topic: "orders", Group: "g", Kafka: true})
		check(t, err)
		if m := d.Members[0]; m.Parts != 2 || m.Lag.Records != 1 || m.Lag.OldestUs == 0 || d.UncommittedParts != 1 {
			t.Errorf("the description is %v", d)
		}

		virtual.Sleep(5 * time.Second)
		families, err := registry.Gather()
		check(t, err)
		sums := map[string]float64{}
		for _, f := range families {
			for _, m := range f.Metric {
				sums[f.GetName()] += m.GetGauge().GetValue()
			}
		}
		if sums["quire_kafka_group_lag_records"] != 12 || sums["quire_kafka_group_missed_records"] != 3 ||
			sums["quire_kafka_group_oldest_record_age_seconds"] < 10 || sums["quire_kafka_group_members"] != 1 {
			t.Errorf("the metrics are %v", sums)
		}
	})
}

func TestKafkaGroupIsDiagnosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.groupTopic("orders", 1)
		b.fill("orders", 1, 10)
		expect := func(cause string) {
			t.Helper()
			if d, err := b.admin.Groups().WhyKafka(t.Context(), "orders", "g"); err != nil || d.Cause != cause {
				t.Errorf("got %+v, %v, want %s", d, err, cause)
			}
		}
		expect(diagnosis.Refused)
		c := b.dial()
		j := c.joinAlone("g", "orders", 0)
		expect(diagnosis.NoOffsets)
		commit := func(offset int64) {
			req := commitRequest("g", "orders", 0, offset)
			req.MemberID, req.Generation = j.MemberID, j.Generation
			expectCode(t, c.commit(req), nil)
		}
		commit(10)
		expect(diagnosis.AtEnd)
		commit(3)
		expect(diagnosis.NothingWrong)
		_, err := b.admin.Kafka().DeleteRecords(t.Context(), "orders", 0, 5)
		check(t, err)
		expect(diagnosis.RecordsMissed)
		commit(5)
		second := b.dial()
		second.send(joinRequest("g", "orders"))
		virtual.Sleep(time.Second)
		expect(diagnosis.Rebalancing)
		second.receive(&kmsg.JoinGroupResponse{Version: 3})
		virtual.Sleep(time.Minute)
		expect(diagnosis.NoMembers)
	})
}
