package api

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	"github.com/quirelog/quire/status"
)

// ErrKafkaGroupNotInTxn means that a group knows of no open transaction of a producer, which may have been fenced.
var ErrKafkaGroupNotInTxn = kafkagroup.ErrNotInTxn

// AuthorizeTxn returns an error unless the client may add the group to a transaction, which is like entering it.
func (g KafkaGroup) AuthorizeTxn(ctx context.Context) error { return g.authorize(ctx, MayShare) }

// KafkaTxnCommit is a commit of offsets within a transaction.
type KafkaTxnCommit struct {
	// KafkaCaller is the consumer that has read the records.
	KafkaCaller
	// ID is the producer's transactional ID.
	ID       string
	Producer int64
	Epoch    int16
	Topics   []KafkaCommitted
}

// CommitInTxn is like Commit, but the offsets take effect only if the producer's open transaction commits. The client's identity
// must have added the group to that.
func (g KafkaGroup) CommitInTxn(ctx context.Context, tickets *KafkaTickets, c KafkaTxnCommit) error {
	m := g.request(peerpb.KafkaGroupRequest_OP_TXN_COMMIT, c.KafkaCaller)
	m.Txn = &peerpb.KafkaTxn{Tenant: m.Tenant, Identity: m.Identity, Id: c.ID, Producer: c.Producer, Epoch: int32(c.Epoch)}
	if m.Topics = g.admitCommit(c.KafkaCaller, c.Topics); len(m.Topics) == 0 {
		return nil
	}
	if g.s.who.Admin {
		m.Identity = "" // as in Commit
	}
	ticket := tickets.attach(m)
	res, err := g.send(ctx, m)
	if ticket.update(res, err); status.CodeOf(err) == status.ReaderNotFound {
		err = kafkagroup.ErrNotInTxn
	}
	if err != nil || !(kafkagroup.Caller{Generation: c.Generation}).IsStandalone() {
		return err
	}
	for _, t := range m.Topics {
		if ticket.successes == 1 || slices.Contains(res.ResetTopics, t.Name) {
			_ = g.audit("reset kafka offsets", t.Name, nil)
		}
	}
	return nil
}
