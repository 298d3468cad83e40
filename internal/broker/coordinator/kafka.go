package coordinator

import (
	"context"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/kafkagroups"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/status"
)

// kafkaSweeps is the number of Config.SweepEvery intervals between two sweeps of the Kafka groups, which read every state.
const kafkaSweeps = 10

// KafkaGroup serves a request for a Kafka group, like Handle. The error for a group that does not exist is reader_not_found.
func (c *Coordinator) KafkaGroup(ctx context.Context, m *peerpb.KafkaGroupRequest) (*peerpb.KafkaGroupResponse, error) {
	if rejection := kafkagroups.Precheck(m); rejection != nil {
		return rejection, nil
	}
	if err := c.kafka.RequireFeature(ctx, m); err != nil {
		return nil, err
	}
	answer, err := c.Handle(ctx, coord.TypeKafkaGroup, m)
	res, _ := answer.(*peerpb.KafkaGroupResponse)
	if c.kafka.NoteOutcome(res, err); err != nil {
		return nil, err
	}
	return res, nil
}

// StepKafkaGroup durably applies a begin or a marker to a group of the transaction's tenant. A begin creates the group, and can fail
// at a limit. A marker for a missing group succeeds.
func (c *Coordinator) StepKafkaGroup(ctx context.Context, group string, t kafkatxn.Txn, s kafkatxn.Step) error {
	res, err := c.KafkaGroup(ctx, &peerpb.KafkaGroupRequest{
		Tenant: t.Tenant, Group: group, Op: peerpb.KafkaGroupRequest_OP_TXN_STEP, Txn: rpc.KafkaTxnMessage(t), Step: uint32(s),
	})
	switch {
	case s != kafkatxn.Begin && status.CodeOf(err) == status.ReaderNotFound:
		return nil
	case res.GetCode() != 0:
		return status.New(status.LimitReached, "Kafka group %q is full: %s", group, res.Reason)
	}
	return err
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
