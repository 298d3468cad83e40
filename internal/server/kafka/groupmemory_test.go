package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/testing/virtual"
)

const groupMemory = 64 << 10

// startWithGroupLimits starts a broker with the topic orders, little memory for groups, and a limit on their number.
func startWithGroupLimits(t *testing.T, groups int) *testBroker {
	b := startBroker(t, func(n *node.Config, _ *kafka.Config) {
		n.Memory.KafkaGroups, n.Coordinator.MaxReaders = groupMemory, groups
	})
	_, err := b.admin.Admin().CreateTopic(t.Context(), "orders", api.LogTopic, map[string]string{"partitions": "1"})
	check(t, err)
	return b
}

// commitWithMetadata commits an offset with a kilobyte of metadata, and returns the error.
func commitWithMetadata(c rawConn, group, member string, generation int32, offset int64) error {
	req := &kmsg.OffsetCommitRequest{Version: 7, Group: group, MemberID: member, Generation: generation, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, Metadata: new(strings.Repeat("m", 1000))}}},
	}}
	return kerr.ErrorForCode(roundTrip[*kmsg.OffsetCommitResponse](c, req).Topics[0].Partitions[0].ErrorCode)
}

// joinAlone makes a new client the only member of a group, and returns its ID.
func joinAlone(c rawConn, group string) (string, error) {
	joined := roundTrip[*kmsg.JoinGroupResponse](c, &kmsg.JoinGroupRequest{
		Version: 3, Group: group, SessionTimeoutMillis: 60_000, ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
	})
	if joined.ErrorCode != 0 {
		return "", kerr.ErrorForCode(joined.ErrorCode)
	}
	req := &kmsg.SyncGroupRequest{Version: 2, Group: group, MemberID: joined.MemberID, Generation: joined.Generation}
	return joined.MemberID, kerr.ErrorForCode(roundTrip[*kmsg.SyncGroupResponse](c, req).ErrorCode)
}

// groupLimit returns the cause of the status's problem about Kafka groups, or "".
func (b *testBroker) groupLimit() string {
	s, err := b.node.Health.ClusterStatus(b.t.Context())
	check(b.t, err)
	problems := s.Problems()
	if i := slices.IndexFunc(problems, func(p *quirev1.Problem) bool { return p.Kind == "limit_reached" }); i >= 0 {
		return problems[i].Cause
	}
	return ""
}

func TestIdleGroupsAreUnloadedWithinTheirShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const groups = 200
		b := startWithGroupLimits(t, groups)
		c := b.dial()
		for i := range groups {
			check(t, commitWithMetadata(c, fmt.Sprint("g", i), "", -1, int64(i)))
			synctest.Wait()
			if used := b.node.Coordinator.KafkaGroupBytes(); used < 2000 || used > groupMemory {
				t.Fatalf("%d groups use %d of %d bytes", i+1, used, groupMemory)
			}
		}
		for i := range groups {
			resp := roundTrip[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{Version: 5, Group: fmt.Sprint("g", i)})
			if len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].Offset != int64(i) {
				t.Fatalf("group %d has %+v", i, resp)
			}
		}
		if cause := b.groupLimit(); cause != "" {
			t.Errorf("unloading is reported as a problem: %s", cause)
		}
		if err := commitWithMetadata(c, "one-more", "", -1, 0); err != kerr.CoordinatorNotAvailable || !strings.Contains(b.groupLimit(), "as many Kafka groups") {
			t.Errorf("one more group got %v, and the status has %q", err, b.groupLimit())
		}
		virtual.Sleep(6 * time.Minute)
		if used, cause := b.node.Coordinator.KafkaGroupBytes(), b.groupLimit(); used != 0 || cause != "" {
			t.Errorf("later, the groups use %d bytes, and the status has %q", used, cause)
		}
	})
}

func TestFullGroupMemoryRejectsOnlyNewMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startWithGroupLimits(t, 0)
		c := b.dial()
		first, err := joinAlone(c, "first")
		for i := 0; err == nil && i < 100; i++ {
			_, err = joinAlone(c, fmt.Sprint("g", i))
		}
		if used := b.node.Coordinator.KafkaGroupBytes(); err != kerr.CoordinatorNotAvailable || used > groupMemory {
			t.Fatalf("the last join got %v, and the groups use %d of %d bytes", err, used, groupMemory)
		}
		if cause := b.groupLimit(); !strings.Contains(cause, "memory") {
			t.Errorf("the status has %q", cause)
		}
		check(t, commitWithMetadata(c, "first", first, 1, 5))
		check(t, commitWithMetadata(c, "self-assigned", "", -1, 5))

		virtual.Sleep(2 * time.Minute) // the sessions expire
		_, err = joinAlone(c, "late")
		check(t, err)
	})
}
