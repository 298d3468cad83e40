package api

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/status"
)

// Aliases for the types that describe transactions to Kafka's admin clients.
type (
	// KafkaTxnEntry is the state of a transactional ID.
	KafkaTxnEntry = kafkatxn.Entry
	// KafkaTxnProducer is a transactional producer as one partition knows it.
	KafkaTxnProducer = kafkatxn.ProducerStatus
)

// seesOthersTxns reports whether the client may see the transactional IDs of all identities in its tenant.
func (k Kafka) seesOthersTxns() bool { return k.s.hasRole(MayMonitor) || k.s.who.TenantAdmin }

// IsKafkaTxnState reports whether a transaction can be in the state with this name.
func IsKafkaTxnState(name string) bool {
	_, ok := kafkatxn.ParsePhase(name)
	return ok
}

// ScanTxns calls f with each transactional ID that the client can see, until f returns false. If there are states, it
// skips the IDs that are in none of them.
func (k Kafka) ScanTxns(ctx context.Context, states []string, f func(*KafkaTxnEntry) bool) error {
	if k.s.login.Scope != nil {
		return nil
	}
	wanted, finished := map[kafkatxn.Phase]bool{}, len(states) == 0
	for _, name := range states {
		if p, ok := kafkatxn.ParsePhase(name); ok {
			wanted[p], finished = true, finished || !KafkaTxnEntry{Phase: p}.Unfinished()
		}
	}
	scan := k.s.backend.KafkaTxns.ScanUnfinished
	if finished {
		scan = k.s.backend.KafkaTxns.Scan
	}
	return scan(ctx, k.s.who.Tenant, func(e *KafkaTxnEntry) bool {
		visible := e.Identity == k.s.who.Name || k.seesOthersTxns()
		return !visible || len(states) > 0 && !wanted[e.Phase] || f(e)
	})
}

// DescribeTxn returns the client's own entry for an ID, or else the most recently used one that it can see. The entry may not exist.
func (k Kafka) DescribeTxn(ctx context.Context, id string) (KafkaTxnEntry, error) {
	name, err := k.txnName(id)
	if err != nil {
		return KafkaTxnEntry{}, err
	}
	e, found, err := k.s.backend.KafkaTxns.Describe(ctx, name)
	if err == nil && !found && k.seesOthersTxns() {
		err = k.s.backend.KafkaTxns.ScanID(ctx, name.Tenant, id, func(other *KafkaTxnEntry) bool {
			if other.Updated > e.Updated {
				e = *other
			}
			return true
		})
	}
	return e, err
}

// TxnPartitions returns the partitions of a transaction in the topics that the client can see.
func (k Kafka) TxnPartitions(e *KafkaTxnEntry) map[string][]int32 {
	byName := map[string][]int32{}
	partitions, _ := kafkatxn.SplitParticipants(e.Participants)
	for id, run := range kafkatxn.ByTopic(partitions) {
		name, visible := k.TopicName(id)
		for i := 0; visible && i < len(run); i++ {
			byName[name] = append(byName[name], run[i].Partition)
		}
	}
	return byName
}

// TxnProducers calls f, concurrently, with the index of each partition and its recent transactional producers. It sets the Err of a
// partition that fails, or for which f does. It needs read on their topics.
func (k Kafka) TxnProducers(ctx context.Context, list []KafkaTxnPartition, f func(int, []KafkaTxnProducer) error) {
	ctx, cancel := context.WithTimeout(ctx, topics.LeaderReadTimeout)
	defer cancel()
	var queries errgroup.Group
	queries.SetLimit(maxOffsetQueries)
	finder := k.finder(MayRead)
	for i := range list {
		p, err := finder.find(list[i].Topic, list[i].Partition)
		if list[i].Err = err; err != nil {
			continue
		}
		queries.Go(func() error {
			found, err := p.TxnProducers(ctx)
			if err == nil {
				err = f(i, found.Producers)
			}
			list[i].Err = err
			return nil
		})
	}
	_ = queries.Wait()
}

// AbortTxnIn aborts the transaction that a producer has open in a partition, if any. It does so through the entry and in all
// participants, because a marker in one partition would tear the transaction. It needs manage on all its topics, and is audited.
//
// The error is producer_fenced for another epoch, and condition_failed if the transaction is committed.
func (k Kafka) AbortTxnIn(ctx context.Context, topic string, partition int32, of KafkaInstance) error {
	p, err := k.finder(MayManage).find(topic, partition)
	if err != nil {
		return err
	}
	known, err := p.OpenTxns(ctx)
	i := slices.IndexFunc(known.Producers, func(o KafkaTxnProducer) bool { return o.Txn.Producer == of.Producer })
	if err != nil || i < 0 {
		return err
	}
	t := known.Producers[i].Txn
	if t.Epoch != of.Epoch {
		return status.New(status.ProducerFenced, "producer %d has the epoch %d, not %d", t.Producer, t.Epoch, of.Epoch)
	}
	return k.s.abortTxnAsOperator(ctx, t)
}
