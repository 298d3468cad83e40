package kafkagroups

import (
	"cmp"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkagroup"
)

// tenantCatalog implements kafkagroup.Catalog.
type tenantCatalog struct {
	Broker
	tenant string
}

func (c tenantCatalog) Lookup(name string) (kafkagroup.Topic, bool) {
	t := c.TopicNamed(catalog.Name{Tenant: c.tenant, Namespace: catalog.DefaultNamespace, Topic: name})
	if t == nil || !t.Partitioned() {
		return kafkagroup.Topic{}, false
	}
	return kafkagroup.Topic{ID: t.ID, Name: name, Partitions: int(t.Settings.Partitions)}, true
}

func (op *operation) catalog() tenantCatalog { return tenantCatalog{op.svc.b, op.m.Tenant} }

func (op *operation) beat(now kafkagroup.Time, res *peerpb.KafkaGroupResponse) error {
	r, err := op.state.Beat(now, beatOf(op.m), op.catalog())
	res.Ticket, res.Scope = uint64(r.Ticket), r.Named
	res.Beat = &peerpb.KafkaBeatResult{Epoch: r.Epoch, IntervalMs: int32(r.Interval.Milliseconds()), Assigned: assignmentMessage(r.Assigned), Rematch: r.Rematch}
	return err
}

func beatOf(m *peerpb.KafkaGroupRequest) kafkagroup.BeatRequest {
	b := cmp.Or(m.Beat, &peerpb.KafkaBeat{})
	r := kafkagroup.BeatRequest{
		Caller: callerOf(m), Ticket: kafkagroup.Ticket(m.Ticket), ClientID: b.ClientId, Host: b.Host,
		RebalanceTimeout: time.Duration(b.RebalanceTimeoutMs) * time.Millisecond, Rack: b.Rack, Assignor: b.Assignor, Pattern: b.Pattern, Matches: b.Matches,
	}
	if b.Named != nil {
		r.Named = append([]string{}, b.Named.Names...) // an empty list ends the subscription
	}
	if b.Owned != nil {
		r.Owned = make([]kafkagroup.TopicPartitions, len(b.Owned.Topics))
	}
	for i, t := range b.Owned.GetTopics() {
		copy(r.Owned[i].ID[:], t.Id)
		r.Owned[i].Partitions = t.Partitions
	}
	return r
}

// assignmentMessage returns nil for nil, but not for an empty list.
func assignmentMessage(list []kafkagroup.TopicPartitions) *peerpb.KafkaAssignment {
	if list == nil {
		return nil
	}
	a := &peerpb.KafkaAssignment{}
	for _, t := range list {
		a.Topics = append(a.Topics, &peerpb.KafkaAssignedTopic{Id: t.ID[:], Name: t.Name, Partitions: t.Partitions})
	}
	return a
}
