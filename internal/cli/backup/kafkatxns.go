package backup

import (
	"context"
	"fmt"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// A backup has the stored bytes of Kafka's transactions, and a restored topic only their committed records. A transaction that lacks a
// marker at the cut follows its entry, so it has the same outcome in all topics and groups that are restored from one backup.

// endKafkaTxns completes the decided transactions and aborts the others. It does not leave that to the broker, which would wait for
// their producers after a final cut.
func (s *scratchBroker) endKafkaTxns(ctx context.Context) error {
	txns := s.broker.Node().KafkaTxns
	entries, err := txns.Unfinished(ctx)
	for i := 0; err == nil && i < len(entries); i++ {
		_, err = txns.Abort(ctx, entries[i].Txn)
	}
	return err
}

// finalViews returns the view of each partition of t, which is nil if t has had no transaction. It unpacks t if from is nil.
func (r *topicRestore) finalViews(ctx context.Context, t *catalog.Topic, from *scratchBroker) (views []*kafkatxn.View, err error) {
	if views = make([]*kafkatxn.View, t.Settings.Partitions); !t.KafkaTxns {
		return views, nil
	}
	if from == nil {
		if from, err = r.unpack(ctx, t, nil); err != nil {
			return nil, fmt.Errorf("find its committed Kafka transactions: %w", err)
		}
		defer from.close()
	}
	topic, err := from.broker.Node().Topics.LookupName(t.Name)
	for i := 0; err == nil && i < len(views); i++ {
		views[i], err = finalView(ctx, topic, int32(i))
	}
	return views, err
}

// finalView aborts the transactions that are still open in a partition, although all entries are finished, and returns its view.
func finalView(ctx context.Context, t *topics.Topic, partition int32) (*kafkatxn.View, error) {
	p, err := t.Partition(partition)
	if err != nil {
		return nil, err
	}
	open, err := p.OpenTxns(ctx)
	for i := 0; err == nil && i < len(open.Producers); i++ {
		done := make(chan error, 1)
		p.Step(open.Producers[i].Txn, kafkatxn.Abort, func(err error) { done <- err })
		err = <-done
	}
	if err != nil {
		return nil, err
	}
	return t.SyncTxnView(ctx, p.Range())
}
