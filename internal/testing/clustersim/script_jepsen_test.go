//go:build simruntime

package clustersim

import (
	"slices"
	"sync"
	"testing"
	"time"
)

// These scripts provoke the faults that Jepsen found in other brokers: https://jepsen.io/analyses/redpanda-21.10.1 and
// https://jepsen.io/analyses/bufstream-0.1.0. The second report also describes Kafka's.

// Kafka (KAFKA-17754): a delayed EndTxn ended the next transaction, which caused aborted reads, lost writes and torn transactions.
func TestDelayedEndTxnDoesNotEndTheNextTransaction(t *testing.T) {
	txnScenario(t, func(w *world) {
		p := w.initTxn("n1", "p", time.Hour)
		for i, commit := range []bool{true, false} {
			p.write(10 * i)
			delayed := *p
			p.connect(pick(w.machines...).name)
			p.retry(func() error { return p.end(commit) })
			p.write(10*i + 1)
			_ = delayed.end(commit) // nobody reads the response
			p.write(10*i + 2)
			p.retry(func() error { return p.end(!commit) })
		}
		w.expectVisible(0, 11, 12)
	})
}

// Bufstream: the end of an earlier epoch's transaction was taken for that of the current one, whose writes were then lost.
// A rejected write also reported the offset 0.
func TestEarlierEpochChangesNoTransaction(t *testing.T) {
	txnScenario(t, func(w *world) {
		old := w.initTxn("n1", "p", time.Hour)
		old.write(1, 2)
		p := w.initTxn("n2", "p", time.Hour)
		p.write(3, 4)
		if offset, err := old.produce(5); err == nil || offset != -1 {
			w.failf("fencing", "a fenced write got the offset %d and the error %v", offset, err)
		}
		if old.outcome(old.commit) == nil || old.outcome(old.abort) == nil {
			w.failf("fencing", "a fenced producer has ended a transaction")
		}
		w.expectVisible()
		p.retry(p.commit)
		w.expectVisible(3, 4)
	})
}

// Bufstream: a limit on the size of a fetch hid committed records. Redpanda: the stable offset passed the first record of an open
// transaction, so that transactions read each other's writes, and aborted ones.
func TestInterleavedTransactionsShowOnlyCommittedRecords(t *testing.T) {
	txnScenario(t, func(w *world) {
		a, b := w.initTxn("n1", "a", time.Hour), w.initTxn("n2", "b", time.Hour)
		for n := 0; n < 12; n += 4 {
			b.write(n, n+1)
			a.write(n+2, n+3)
		}
		w.expectVisible()
		b.retry(b.commit)
		w.expectVisible(0, 1)
		a.retry(a.abort)
		a.write(12)
		a.retry(a.commit)
		w.expectVisible(0, 1, 4, 5, 8, 9, 12)
	})
}

// Bufstream: nodes kept serving a stable offset that they had cached, and a pause left producers and consumers stuck for good.
func TestStableOffsetAdvancesAfterPauses(t *testing.T) {
	txnScenario(t, func(w *world) {
		var want []int
		for i, m := range w.machines {
			p := w.initTxn(pick(w.others(m)...).name, "p", time.Hour)
			p.write(2*i, 2*i+1)
			w.expectVisible(want...)
			resume := faults["pause"](w, m)
			p.retry(p.commit)
			time.Sleep(time.Minute)
			resume()
			w.eventually("unhealthy", w.healthy)
			want = append(want, 2*i, 2*i+1)
			w.expectVisible(want...)
		}
	})
}

// Redpanda: changes of leader lost the writes of open transactions, made duplicates of retries, and gave a record two offsets.
func TestOpenTransactionSurvivesItsLeaders(t *testing.T) {
	txnScenario(t, func(w *world) {
		p, aborted := w.initTxn("n1", "p", time.Hour), w.initTxn("n1", "aborted", time.Hour)
		aborted.write(100, 101)
		aborted.retry(aborted.abort)
		for n, m := range slices.Concat(w.machines, w.machines) {
			retry := *p
			p.write(n)
			heal := faults[pick("power", "isolate")](w, m)
			retry.connect(pick(w.others(m)...).name)
			retry.retry(func() error {
				offset, err := retry.produce(n)
				if err == nil && int(offset) != 1+n/2 {
					w.failf("kafka-offsets", "the retry of record %d got the offset %d, want %d", n, offset, 1+n/2)
				}
				return err
			})
			heal()
			w.eventually("unhealthy", w.healthy)
		}
		w.expectVisible()
		p.retry(p.commit)
		w.expectVisible(0, 1, 2, 3, 4, 5)
	})
}

// Redpanda: a commit that a crash had interrupted was reported as INVALID_TXN_STATE, although it took effect. Here the crash comes
// at each stage of the commit. Without a retry, the participants must reach one outcome by themselves.
func TestInterruptedCommitHasOneOutcome(t *testing.T) {
	txnScenario(t, func(w *world) {
		for i := range 16 {
			m, retries := pick(w.machines...), i%2 == 0
			p := w.initTxn(m.name, "p", time.Minute)
			p.write(2*i, 2*i+1)
			var first sync.WaitGroup
			first.Go(func() { _ = p.commit() })
			time.Sleep(time.Duration(i+1) * w.latency)
			m.kill(true)
			if first.Wait(); retries {
				p.connect(pick(w.others(m)...).name)
				p.retry(p.commit)
			}
			w.awaitStableEnd()
			got := w.visible(w.admin)
			if has := slices.Contains(got, 2*i); has != slices.Contains(got, 2*i+1) || retries && !has {
				w.failf("torn-transaction", "after the commit of %d and %d, a reader got %v", 2*i, 2*i+1, got)
			}
			w.eventually("unhealthy", w.healthy)
		}
	})
}

// Redpanda: nodes crashed when partitions were moved off a node that left the cluster.
func TestOpenTransactionSurvivesAChangeOfNodes(t *testing.T) {
	txnScenario(t, func(w *world) {
		p := w.initTxn("n1", "p", time.Hour)
		p.write(1, 2)
		p.retry(p.abort)
		p.write(3, 4)
		w.replaceNode()
		w.awaitHealth()
		p.connect(pick(w.machines...).name)
		p.retry(p.commit)
		w.expectVisible(3, 4)
	})
}
