package coordinator_test

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func (d *session) createPartitioned(topic string, partitions int, settings ...string) {
	d.t.Helper()
	all := map[string]string{"partitions": strconv.Itoa(partitions)}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		all[name] = value
	}
	if _, err := d.node.Tenants.CreateTopic(d.t.Context(), topic, catalog.Log, all); err != nil {
		d.t.Fatal(err)
	}
}

// kafkaRequest returns a request for the group "g" from a member of generation 1, or from outside if member is empty.
func kafkaRequest(op peerpb.KafkaGroupRequest_Op, member string) *peerpb.KafkaGroupRequest {
	m := &peerpb.KafkaGroupRequest{Tenant: catalog.DefaultTenant, Group: "g", Op: op, Member: member, Generation: 1}
	if member == "" {
		m.Generation = -1
	}
	return m
}

func (d *session) kafkaCommit(member, topic string, offset int64) *peerpb.KafkaGroupRequest {
	id, m := d.topicID(topic), kafkaRequest(peerpb.KafkaGroupRequest_OP_COMMIT, member)
	m.Topics = []*peerpb.KafkaOffsets{{Id: id[:], Name: topic, Offsets: []*peerpb.KafkaOffset{{Offset: offset}}}}
	return m
}

// kafka sends a request that must be answered with the given code.
func (d *session) kafka(m *peerpb.KafkaGroupRequest, code kafkagroup.Code) *peerpb.KafkaGroupResponse {
	d.t.Helper()
	res, err := d.KafkaGroup(d.t.Context(), m)
	if err != nil || res.Code != int32(code) {
		d.t.Fatalf("%v got %v, %v, want code %d", m.Op, res, err, code)
	}
	return res
}

// kafkaJoin makes "m" the only member of generation 1, subscribed to "p".
func (d *session) kafkaJoin() {
	d.t.Helper()
	m := kafkaRequest(peerpb.KafkaGroupRequest_OP_JOIN, "m")
	m.Arrival, m.ProtocolType = peerpb.KafkaGroupRequest_ARRIVAL_DIRECT, kafkagroup.ConsumerProtocol
	m.Join = &peerpb.KafkaJoin{SessionTimeoutMs: 60_000, Protocols: []*peerpb.KafkaProtocol{{Name: "range"}}, Topics: []string{"p"}}
	d.kafka(m, 0)
	d.kafka(kafkaRequest(peerpb.KafkaGroupRequest_OP_SYNC, "m"), 0)
}

func (d *session) expectKafkaOffset(want int64) {
	d.t.Helper()
	res := d.kafka(kafkaRequest(peerpb.KafkaGroupRequest_OP_FETCH_OFFSETS, ""), 0)
	if len(res.Topics) != 1 || res.Topics[0].Offsets[0].Offset != want {
		d.t.Fatalf("the offsets are %v, want %d", res.Topics, want)
	}
}

func (d *session) kafkaGroups() (states []string) {
	list, err := d.ListKafkaGroups(d.t.Context(), catalog.DefaultTenant, func(string) bool { return true })
	if err != nil {
		d.t.Fatal(err)
	}
	for _, g := range list {
		states = append(states, g.State)
	}
	return states
}

func TestKafkaCommitIsDurableBeforeItsResponse(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.createPartitioned("p", 1)
		c.kafkaJoin()
		c.kafka(c.kafkaCommit("m", "p", 5), 0)
		c.drop(func(op operation) bool { return op.write })
		if res, err := c.KafkaGroup(t.Context(), c.kafkaCommit("m", "p", 9)); err == nil {
			t.Errorf("a commit that was not stored got %v", res)
		}
		if res, err := c.KafkaGroup(t.Context(), kafkaRequest(peerpb.KafkaGroupRequest_OP_FETCH_OFFSETS, "")); err == nil {
			t.Errorf("an offset that was not stored is visible: %v", res)
		}
		c.crash()
		c.heal()
		c.expectKafkaOffset(5)
	})
}

func TestKafkaGenerationSurvivesFailoversAndMoves(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.createPartitioned("p", 1)
		c.kafkaJoin()
		move := func(store uint32) func() {
			return func() {
				m := &peerpb.MoveReaderRequest{Tenant: catalog.DefaultTenant, KafkaGroup: "g", Store: store}
				if _, err := c.Handle(t.Context(), coord.TypeMoveReader, m); err != nil {
					t.Fatal(err)
				}
			}
		}
		for i, event := range []func(){c.crash, func() { c.elect(1) }, move(2), func() { c.elect(0) }, move(1), c.crash, move(0)} {
			c.kafka(c.kafkaCommit("m", "p", int64(i)), 0)
			event()
			c.expectKafkaOffset(int64(i))
			c.kafka(kafkaRequest(peerpb.KafkaGroupRequest_OP_HEARTBEAT, "m"), 0)
		}
	})
}

func TestKafkaGroupsAreSpread(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.createPartitioned("p", 1)
		for i := range 9 {
			m := c.kafkaCommit("", "p", 1)
			m.Group = fmt.Sprint("g", i)
			c.kafka(m, 0)
		}
		virtual.Sleep(time.Minute)
		for _, store := range statestore.StateTopics()[1:clusterSize] {
			if len(c.contents(store)) == 0 {
				t.Errorf("%s hosts no group", store)
			}
		}
		if n := len(c.kafkaGroups()); n != 9 {
			t.Errorf("%d groups are listed", n)
		}
	})
}

func TestDeposedCoordinatorDoesNotDeleteKafkaGroup(t *testing.T) {
	withConfiguredCluster(t, coordinator.Config{MaintenanceEvery: time.Hour}, func(t *testing.T, c *cluster) {
		c.createPartitioned("p", 1)
		c.kafka(c.kafkaCommit("", "p", 5), 0)
		// The coordinator finds the group empty, and is replaced before it reads the state in order to delete it.
		c.intercept(func(op operation) error {
			c.heal()
			c.elect(1)
			m := kafkaRequest(peerpb.KafkaGroupRequest_OP_JOIN, "m")
			m.Arrival, m.ProtocolType = peerpb.KafkaGroupRequest_ARRIVAL_DIRECT, "connect"
			m.Join = &peerpb.KafkaJoin{SessionTimeoutMs: 60_000, Protocols: []*peerpb.KafkaProtocol{{Name: "range"}}}
			_, _ = c.KafkaGroup(t.Context(), m)
			op.apply()
			return nil
		})
		_, err := c.nodes[0].Load().coordinator.HandleForwarded(t.Context(), rq.Part{}, kafkaRequest(peerpb.KafkaGroupRequest_OP_DELETE, ""))
		if err == nil {
			t.Error("a group with a member was deleted")
		}
		c.expectKafkaOffset(5)
	})
}

func TestRestoreFencesKafkaMembers(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.createPartitioned("p", 1)
		c.kafkaJoin()
		c.kafka(c.kafkaCommit("m", "p", 9), 0)
		c.epoch.Add(2 * catalog.MinRestoreEpochs)
		c.crash()
		c.kafka(c.kafkaCommit("m", "p", 10), kafkagroup.UnknownMemberID)
	})
}

func TestAbandonedKafkaGroupExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		const day = 24 * time.Hour
		// reopen restarts the broker at a later time, and lets it sweep twice.
		reopen := func(d *session, ahead time.Duration) *session {
			d.close()
			d = openWith(t, fs, ahead, coordinator.Config{SweepEvery: 4 * time.Second})
			virtual.Sleep(110 * time.Second)
			return d
		}
		d := open(t, fs)
		d.createPartitioned("p", 1)
		d.kafkaJoin()
		d.kafka(d.kafkaCommit("m", "p", 0), 0)
		// No request loads the group, and the retention starts only when its member has expired.
		for _, ahead := range []time.Duration{30 * day, 36 * day} {
			if d = reopen(d, ahead); fmt.Sprint(d.kafkaGroups()) != "[Empty]" {
				t.Fatalf("after %v the groups are %v", ahead, d.kafkaGroups())
			}
		}
		if d = reopen(d, 38*day); d.kafkaGroups() != nil {
			t.Errorf("the groups %v are left", d.kafkaGroups())
		}
	})
}

func TestKafkaCommitWritesDifference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, written := openMetered(t, vfs.NewMem(), 0)
		d.createPartitioned("p", 1)
		d.createPartitioned("kept", 1)
		d.kafka(d.kafkaCommit("", "kept", 0), 0)
		commit := func(first, n int32, offset int64) {
			m := d.kafkaCommit("", "p", 0)
			m.Topics[0].Offsets = nil
			for p := range n {
				m.Topics[0].Offsets = append(m.Topics[0].Offsets,
					&peerpb.KafkaOffset{Partition: first + p, Offset: offset + int64(p), Metadata: fmt.Append(nil, "secret of member-", (first+p)/10)})
			}
			d.kafka(m, 0)
		}
		commit(0, 1000, 1<<30)
		whole := written.Swap(0)
		const commits = 200
		for i := range int32(commits) {
			commit(i%100*10, 10, 1<<30+int64(i+1)*1000)
		}
		if each := written.Load() / commits; each > whole/6 {
			t.Errorf("a commit of 10 partitions wrote %d bytes, and the whole state has %d", each, whole)
		} else {
			t.Logf("%d of %d bytes", each, whole)
		}

		if err := d.Topics.Admin().DeleteTopic(t.Context(), "p"); err != nil {
			t.Fatal(err)
		}
		if _, err := d.SweepDeleted(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		for key, value := range (&cluster{session: d}).contents(statestore.Readers) {
			if bytes.Contains(value, []byte("secret")) {
				t.Errorf("key %q still has the metadata of a deleted topic", key)
			}
		}
		d.expectKafkaOffset(0)
	})
}

func TestRetentionWaitsForKafkaGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.createPartitioned("p", 1, "segment-bytes=64KiB", "retention-bytes=64KiB", "retention-hold-bytes=10MiB")
		d.kafka(d.kafkaCommit("", "p", 0), 0)
		for range 40 {
			d.produce("p", strings.Repeat("x", 10_000))
		}
		if d.passes(); d.startOf("p") > 0 {
			t.Fatalf("retention has deleted %d uncommitted records", d.startOf("p"))
		}
		d.kafka(d.kafkaCommit("", "p", 20), 0)
		eventually(t, "retention", func() bool { return d.startOf("p") > 10 })
		if starts, _, err := d.PartitionBounds(t.Context(), d.topicID("p")); err != nil || starts[0] > 20 {
			t.Errorf("the topic starts at %v, %v", starts, err)
		}
	})
}

func (d *session) topicID(name string) ident.TopicID {
	id, err := d.TopicID(name)
	if err != nil {
		d.t.Fatal(err)
	}
	return id
}

func TestKafkaGroupsAreLimitedPerTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openWith(t, vfs.NewMem(), 0, coordinator.Config{MaxReaders: 1})
		d.createPartitioned("p", 1)
		info, err := d.Topics.Lookup("p")
		if err != nil {
			t.Fatal(err)
		}
		stored := func() uint64 { return d.node.Tenants.StoredBytes(t.Context(), []*catalog.Topic{info.Info()}) }
		before := stored()
		first, second := d.kafkaCommit("", "p", 0), d.kafkaCommit("", "p", 0)
		first.Topics[0].Offsets[0].Metadata, second.Group = make([]byte, 4000), "second"
		if d.kafka(first, 0); stored() < before+4000 {
			t.Errorf("the tenant's usage grew from %d to %d bytes", before, stored())
		}
		if _, err := d.KafkaGroup(t.Context(), second); status.CodeOf(err) != status.LimitReached {
			t.Errorf("the second group got %v", err)
		}
		d.kafka(kafkaRequest(peerpb.KafkaGroupRequest_OP_DELETE, ""), 0)
		d.kafka(second, 0)
	})
}

func TestCorruptKafkaGroupCanBeDeleted(t *testing.T) {
	withConfiguredCluster(t, coordinator.Config{MaintenanceEvery: time.Hour}, func(t *testing.T, c *cluster) {
		c.createPartitioned("p", 1)
		c.kafka(c.kafkaCommit("", "p", 5), 0)
		key := append(statestore.KafkaGroupPrefix(catalog.DefaultTenant), "g"...)
		value := c.contents(statestore.Readers)[string(key)]
		if err := c.store(statestore.Readers).Write(kv.Change{Key: key, Value: value[:len(value)-1]}); err != nil {
			t.Fatal(err)
		}
		c.crash()
		if _, err := c.KafkaGroup(t.Context(), kafkaRequest(peerpb.KafkaGroupRequest_OP_FETCH_OFFSETS, "")); status.CodeOf(err) != status.DataCorrupt {
			t.Errorf("fetching the offsets got %v", err)
		}
		if c.kafka(kafkaRequest(peerpb.KafkaGroupRequest_OP_DELETE, ""), 0); c.kafkaGroups() != nil {
			t.Error("the group is still listed")
		}
	})
}
