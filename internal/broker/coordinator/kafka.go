package coordinator

import (
	"context"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/kafkagroups"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// kafkaSweeps is the number of Config.SweepEvery intervals between two sweeps of the Kafka groups, which read every state.
const kafkaSweeps = 10

// KafkaGroup serves a request for a Kafka group, like Handle. The error for a group that does not exist is reader_not_found.
func (c *Coordinator) KafkaGroup(ctx context.Context, m *peerpb.KafkaGroupRequest) (*peerpb.KafkaGroupResponse, error) {
	if rejection := kafkagroups.Precheck(m); rejection != nil {
		return rejection, nil
	}
	answer, err := c.Handle(ctx, coord.TypeKafkaGroup, m)
	res, _ := answer.(*peerpb.KafkaGroupResponse)
	if c.kafka.NoteOutcome(res, err); err != nil {
		return nil, err
	}
	return res, nil
}

// DescribeKafkaGroup returns a Kafka group's progress in one topic. It fails with the error of authorize, which receives the
// names on which a client needs a permission in order to see the group.
func (c *Coordinator) DescribeKafkaGroup(
	ctx context.Context, topic, group string, authorize func(scope []string) error,
) (*quirev1.DescribeGroupResponse, error) {
	return c.kafka.Describe(ctx, topic, group, authorize)
}

// KafkaGroupBytes returns the memory that is counted against Config.KafkaGroupBytes.
func (c *Coordinator) KafkaGroupBytes() int64 { return c.kafka.MemoryInUse() }

// ListKafkaGroups returns a tenant's Kafka groups, filtered by name.
func (c *Coordinator) ListKafkaGroups(ctx context.Context, tenant string, wanted func(name string) bool) ([]kafkagroups.Summary, error) {
	return c.kafka.List(ctx, tenant, wanted)
}

// sweepKafkaGroups removes what the Kafka groups no longer need. The caller must lead the directory.
func (c *Coordinator) sweepKafkaGroups() error {
	return c.kafka.Sweep(c.env.Ctx, func(m *peerpb.KafkaGroupRequest) error {
		ctx, cancel := context.WithTimeout(c.env.Ctx, 2*coord.Timeout)
		defer cancel()
		_, err := c.KafkaGroup(ctx, m)
		return err
	})
}
