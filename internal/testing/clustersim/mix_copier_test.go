//go:build simruntime

package clustersim

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/client"
)

// The group copiers writes the number of each record of a mix to copiesTopic.
const copiers, copiesTopic = "copiers", "mix-copies"

// runCopiers starts a consume-transform-produce loop whose members come and go. It must copy each record exactly once.
func (m *mix) runCopiers(name string) {
	w, a := m.w, m.w.slowActor(name)
	a.timeout += txnDelay
	w.createTopic(copiesTopic, client.TopicLog, "partitions=2")
	opts := m.memberOptions(a, copiers)
	for i := range 2 {
		w.consume(name, i > 0, func(ctx context.Context) error {
			for w.pause(ctx) {
				// A new ID leaves the last transaction to its timeout.
				id := pick(fmt.Sprint(name, i), m.newSession())
				s, err := kgo.NewGroupTransactSession(w.kafkaOptions(name, append(opts(i), kgo.TransactionalID(id),
					kgo.TransactionTimeout(txnTimeout), kgo.DefaultProduceTopic(copiesTopic), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1))...)...)
				w.must(err)
				for w.pause(ctx) && !a.failed(txnStatus(m.copyOnce(ctx, a, s))) {
				}
				s.Close()
			}
			return nil
		})
	}
	m.finalScan("copies", func(m *mix, ctx context.Context, s source) error {
		copied, err := m.readCopies(ctx, s)
		for _, n := range s.acked {
			if err == nil && !copied[n] && !m.mayBeGone(n) {
				err = fmt.Errorf("record %d at %v has no copy", n, m.places[n])
			}
		}
		return err
	})
}

func (m *mix) copyOnce(ctx context.Context, a *actor, s *kgo.GroupTransactSession) error {
	records := pollKafka(ctx, a, kafkaClient{s.Client()})
	if len(records) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*txnTimeout)
	defer cancel()
	if err := s.Begin(); err != nil {
		return err
	}
	var failure error
	for _, r := range records {
		n := numberOf(fromKafka(r))
		m.place(a.name, n, kafkaPlace{r.Partition, r.Offset})
		s.Produce(ctx, &kgo.Record{Key: r.Key, Value: fmt.Append(nil, n)}, func(_ *kgo.Record, err error) { failure = cmp.Or(failure, err) })
	}
	if err := s.Client().Flush(ctx); err != nil || failure != nil {
		return cmp.Or(err, failure)
	}
	if !m.w.steady && chance(10) {
		sleep(ctx, between(time.Second, txnTimeout)) // so that rebalances meet open transactions
	}
	committed, err := s.End(ctx, kgo.TransactionEndTry(m.w.steady || !chance(6)))
	if committed {
		a.note(nil)
	}
	return err
}

// readCopies returns the records that have a copy, and checks that none has two.
func (m *mix) readCopies(ctx context.Context, s source) (map[int]bool, error) {
	s.topic = copiesTopic
	records, err := s.read(ctx, client.FromStart())
	copied := map[int]bool{}
	for _, r := range records {
		n := number(r.Value)
		if copied[n] {
			m.w.failf("duplicate-copy", "record %d at %v was copied twice", n, m.places[n])
		}
		copied[n] = true
	}
	return copied, err
}

// scanRestoredCopies checks that a restored cluster has the copies of exactly the records below the group's offsets.
func (m *mix) scanRestoredCopies(ctx context.Context, s source) error {
	c := m.w.dialKafka("mix-restored-copies", s.kafkaOptions()...)
	defer c.Close()
	if err := c.expectStableEnd(ctx, copiesTopic); err != nil {
		return err
	}
	offsets, err := c.committed(ctx, copiers, m.topic)
	if err != nil {
		return err
	}
	copied, err := m.readCopies(ctx, s)
	for n, at := range m.places {
		if done := at.offset < offsets[at.partition]; err == nil && copied[n] != done && (copied[n] || !m.mayBeGone(n)) {
			m.w.failf("restored-copies", "the offsets are %v, and record %d at %v has a copy: %t", offsets, n, at, copied[n])
		}
	}
	return err
}
