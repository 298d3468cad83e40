package api

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/kafkatxns"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/status"
)

// Aliases for the types that KafkaTxn uses.
type (
	// KafkaTxnConn is the state that a connection keeps for its transactional producers.
	KafkaTxnConn = kafkatxns.Client
	// KafkaInstance is a producer ID with an epoch.
	KafkaInstance = kafkatxn.Instance
	// KafkaTxnRejection is an error with a code of the Kafka protocol.
	KafkaTxnRejection = kafkatxn.Rejection
)

// MaxKafkaTxnIDBytes is the length of the longest transactional ID.
const MaxKafkaTxnIDBytes = kafkatxn.MaxIDBytes

// NewTxnConn returns the state for a connection, whose ID must be random.
func (k Kafka) NewTxnConn(id uint64) *KafkaTxnConn { return k.s.backend.KafkaTxns.NewClient(id) }

// TxnCoordinator returns the node to which transactional producers are sent. Any node would do, but the leader of the entries saves
// three round trips in each transaction. Before there are entries, the node that creates them becomes their leader.
func (k Kafka) TxnCoordinator(brokers *KafkaBrokers) KafkaNode {
	if r := k.s.backend.KafkaTxns.Range(); r != nil {
		leader := brokers.Partition(r).Leader
		for _, n := range brokers.Nodes {
			if n.ID == leader {
				return n
			}
		}
	}
	return brokers.Coordinator(kafkatxns.Topic)
}

// KafkaTxn is a transactional producer on one connection. Its ID belongs to the client's identity, and has no permissions of its own.
// Each partition or group is checked when it is added, and again at each write. Ending a transaction needs no permission, so that a
// revocation does not leave it open.
type KafkaTxn struct {
	k    Kafka
	conn *KafkaTxnConn
	name kafkatxn.Name
	from KafkaInstance
}

// Txn returns the producer with a transactional ID, which need not exist.
func (k Kafka) Txn(conn *KafkaTxnConn, id string, from KafkaInstance) (KafkaTxn, error) {
	name, err := k.txnName(id)
	return KafkaTxn{k, conn, name, from}, err
}

// CheckTxnProducer returns a KafkaTxnRejection unless an instance currently owns one of the client's transactional IDs.
func (k Kafka) CheckTxnProducer(ctx context.Context, id string, of KafkaInstance) error {
	return k.s.backend.KafkaTxns.CheckProducer(ctx, kafkatxn.Name{Tenant: k.s.who.Tenant, Identity: k.s.who.Name, ID: id}, of)
}

func (k Kafka) txnName(id string) (kafkatxn.Name, error) {
	if k.s.login.Scope != nil {
		return kafkatxn.Name{}, k.refuseTxns()
	}
	return kafkatxn.Name{Tenant: k.s.who.Tenant, Identity: k.s.who.Name, ID: id}, kafkatxn.CheckID(id)
}

func (k Kafka) refuseTxns() error {
	return k.s.login.Audit("use kafka transactions", "",
		status.New(status.NotPermitted, "%s needs the permission write or share on some topic to use transactions", k.s.who.Name))
}

// Init fences the ID's earlier producers, and returns the new one. fresh is a random producer ID.
func (t KafkaTxn) Init(ctx context.Context, timeout time.Duration, fresh int64) (KafkaInstance, error) {
	if who := t.k.s.who; !who.AllowsSome(topicRights[MayWrite]) && !who.AllowsSome(topicRights[MayShare]) {
		return kafkatxn.NoInstance, t.k.refuseTxns()
	}
	return t.conn.Init(ctx, t.name, t.from, timeout, fresh)
}

// KafkaTxnPartition is a partition in a request about transactions. Err is set if that partition is rejected.
type KafkaTxnPartition struct {
	Topic     string
	Partition int32
	Err       error
}

// AddPartitions adds all the partitions to the transaction. If it sets the Err of one, it adds none and returns nil. It needs write
// on their topics, and waits for the quota, since even an empty transaction stores its markers.
func (t KafkaTxn) AddPartitions(ctx context.Context, list []KafkaTxnPartition) error {
	finder, added := t.k.finder(MayWrite), make([]kafkatxn.Participant, 0, len(list))
	for i := range list {
		p, err := finder.find(list[i].Topic, list[i].Partition)
		switch status.CodeOf(err) {
		case status.TopicNotFound, status.NotPermitted, status.InvalidName, status.WrongTopicType:
			list[i].Err = err
			continue
		}
		if err != nil {
			return err
		}
		added = append(added, kafkatxn.Participant{Topic: p.Topic().ID(), Partition: list[i].Partition})
	}
	if len(added) < len(list) {
		return nil
	}
	if err := t.k.throttle(ctx, Write); err != nil {
		return err
	}
	return t.conn.Add(ctx, t.name, t.from, added)
}

// AddGroup adds a consumer group to the transaction.
func (t KafkaTxn) AddGroup(ctx context.Context, g KafkaGroup) error {
	if err := g.AuthorizeTxn(ctx); err != nil {
		return err
	}
	return t.conn.Add(ctx, t.name, t.from, []kafkatxn.Participant{{Group: g.name}})
}

// End commits or aborts the transaction.
func (t KafkaTxn) End(ctx context.Context, commit bool) error {
	return t.conn.End(ctx, t.name, t.from, commit)
}
