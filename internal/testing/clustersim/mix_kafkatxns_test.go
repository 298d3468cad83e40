//go:build simruntime

package clustersim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	txnTimeout = 6 * time.Second
	// txnDelay is how long an open transaction may delay readers: its timeout, and the time until a participant resolves it.
	txnDelay = txnTimeout + 6*time.Second
)

var errNoCommit = errors.New("its Kafka transaction was undecided or aborted")

// kafkaTxns is the part of a logModel that knows Kafka's transactions.
type kafkaTxns struct {
	transactional bool
	// txns has the records of each transaction.
	txns [][]int
	// committedAt has an entry for each of those records: the time at which its commit was acknowledged, or zero.
	committedAt map[int]time.Time
	// unsettled maps a producer to the index of its first transaction that may still be open.
	unsettled map[string]int
	// delayed has the acknowledged records that an open transaction may still hide, in order.
	delayed []delayedAck
}

// delayedAck is a record, with the number of transactions that had begun when it was acknowledged.
type delayedAck struct{ record, txns int }

// releaseAcks requires readers to get the acknowledged records that no transaction can hide any more.
func (l *logModel) releaseAcks() {
	oldest := slices.Min(slices.AppendSeq([]int{math.MaxInt}, maps.Values(l.unsettled)))
	for ; len(l.delayed) > 0 && l.delayed[0].txns <= oldest; l.delayed = l.delayed[1:] {
		l.acked = append(l.acked, l.delayed[0].record)
	}
}

// mayBeOpenAfter reports whether a record's transaction may have been undecided at some time from t on.
func (x *kafkaTxns) mayBeOpenAfter(n int, t time.Time) bool {
	at, transactional := x.committedAt[n]
	return transactional && (at.IsZero() || !at.Before(t))
}

// txnStatus is like kafkaStatus for a producer whose transaction may have timed out.
func txnStatus(err error) error {
	for _, code := range []error{kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.OperationNotAttempted, kerr.ConcurrentTransactions} {
		if errors.Is(err, code) {
			return status.New(status.Timeout, "%v", err)
		}
	}
	return kafkaStatus(err)
}

// txnProducer commits, aborts and abandons transactions. After any error, a new client takes over its transactional ID.
type txnProducer struct {
	*mix
	a       *actor
	id      string
	c       kafkaClient // nil until the ID is initialized
	session string
}

// runTxnProducers starts two producers, so that transactions interleave. Each may leave its last one open.
func (m *mix) runTxnProducers(name string) {
	w := m.w
	for i := range 2 {
		id := fmt.Sprint(name, i)
		p := &txnProducer{mix: m, a: w.slowActor(id), id: id}
		w.writers.Go(func() {
			for last := false; !last; {
				last = !w.pause(w.writing)
				ctx, cancel := context.WithTimeout(w.ctx, 2*txnTimeout)
				if p.a.failed(txnStatus(p.transact(ctx, last && chance(2)))) || last {
					p.close()
				}
				cancel()
			}
		})
	}
}

func (p *txnProducer) close() {
	if p.c.Client != nil {
		p.c.Client.Close()
		p.c.Client = nil
	}
}

func (p *txnProducer) settle() {
	delete(p.unsettled, p.id)
	p.releaseAcks()
}

func (p *txnProducer) begin(ctx context.Context) error {
	if p.c.Client == nil {
		p.session = p.newSession()
		p.c = p.w.dialKafka(p.id, append(p.producerOptions(), kgo.TransactionalID(p.id), kgo.TransactionTimeout(txnTimeout))...)
		if _, _, err := p.c.ProducerID(ctx); err != nil {
			return err
		}
		p.settle()
	}
	p.unsettled[p.id], p.txns = len(p.txns), append(p.txns, nil)
	return p.c.BeginTransaction()
}

func (p *txnProducer) transact(ctx context.Context, abandon bool) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	var list []record.Record
	places := map[int]kafkaPlace{}
	for range pick(1, 1, 2, 3) {
		more, err := p.send(ctx, places)
		if list = append(list, more...); err != nil {
			return err
		}
		sleep(ctx, between(time.Millisecond, p.w.pace/2))
	}
	switch stormy := !p.w.steady; {
	case abandon || stormy && chance(20):
		p.close()
		return nil
	case stormy && chance(40):
		sleep(ctx, between(txnTimeout-time.Second, txnDelay)) // the end then races with the timeout
	}
	commit := !chance(4) || time.Since(p.a.progressed) > maxPause
	for i := 0; commit && i < len(list); i++ {
		delete(p.rejected, numberOf(list[i]))
	}
	if err := p.c.EndTransaction(ctx, kgo.TransactionEndTry(commit)); err != nil {
		return err
	}
	if p.settle(); commit {
		for n, at := range places {
			p.place(p.id, n, at)
			p.committedAt[n] = time.Now()
		}
		p.allWritten(p.a, list, nil)
	}
	return nil
}

// send writes some records, which no reader may get until their commit is requested.
func (p *txnProducer) send(ctx context.Context, places map[int]kafkaPlace) (list []record.Record, err error) {
	var failure error
	for _, key := range p.nextKeys() {
		partition, txn := p.kafkaPartition(key), p.unsettled[p.id]
		r := p.newRecord(p.session, key, partition, kafkaForm)
		list, p.txns[txn], p.rejected[p.sent] = append(list, r), append(p.txns[txn], p.sent), errNoCommit
		p.committedAt[p.sent] = time.Time{}
		p.c.Produce(p.w.ctx, toKafka(r, partition), func(sent *kgo.Record, err error) {
			places[numberOf(r)], failure = kafkaPlace{sent.Partition, sent.Offset}, cmp.Or(failure, err)
		})
	}
	err = p.c.Flush(ctx)
	return list, cmp.Or(err, failure)
}

// allowForTxns lets the mix's clients wait behind an open transaction.
func (m *mix) allowForTxns() {
	for _, a := range m.w.actors {
		if strings.HasPrefix(a.name, m.topic+"-") {
			a.timeout += txnDelay
		}
	}
}

// settleTxns waits until the brokers have ended the transactions that the producers have left open.
func (m *mix) settleTxns() {
	m.w.eventually("unstable-end", func(ctx context.Context) error { return m.expectStableEnd(ctx, source{topic: m.topic}) })
	clear(m.unsettled)
	m.releaseAcks()
}

// expectStableEnd returns an error unless the stable offset of each partition is its end.
func (m *mix) expectStableEnd(ctx context.Context, s source) error {
	c := m.w.dialKafka("mix-stable", s.kafkaOptions()...)
	defer c.Close()
	return c.expectStableEnd(ctx, s.topic)
}

// scanTxns checks that a topic without writers has all or none of the records of each transaction.
func (m *mix) scanTxns(ctx context.Context, s source) error {
	if err := m.expectStableEnd(ctx, s); err != nil {
		return err
	}
	records, err := s.read(ctx, client.FromStart())
	if err != nil {
		return err
	}
	v := m.view("a replay of " + s.topic)
	v.checkScan(records, s.acked)
	for _, txn := range m.txns {
		if err := v.has(txn); err != nil && slices.ContainsFunc(txn, func(n int) bool { return v.seen[n] }) {
			m.w.failf("torn-transaction", "%v, of the transaction %v", err, txn)
		}
	}
	return nil
}
