package diagnosis

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Readers stop at the first record of an unfinished Kafka transaction, but a group's lag runs to the end of the partition. The other
// rules would therefore report that the reader has caught up, or blame its consumers.

// KafkaTransaction is the cause reported when a Kafka producer's unfinished transaction delays a reader.
const KafkaTransaction = "kafka_transaction"

// notableTxnAge is the age at which a transaction is mentioned although the reader has other records. A healthy producer
// nearly always has a younger one.
const notableTxnAge = 2 * time.Second

// txnReader is what the rules for Kafka transactions need to know about a reader.
type txnReader struct {
	// starved reports whether the reader has nothing to read, given the number of records that are held back.
	starved func(held uint64) bool
	// kafkaGroup and offsets are set only for a Kafka group.
	kafkaGroup string
	offsets    []*quirev1.KafkaPartitionLag
}

// waitsIn reports whether a transaction holds back records that the reader has not passed, as one with read_uncommitted may.
func (rd *txnReader) waitsIn(p *quirev1.KafkaTransactionPartition) bool {
	return p.HeldRecords > 0 && (int(p.Partition) >= len(rd.offsets) || rd.offsets[p.Partition].GetOffset() <= p.FirstOffset)
}

// txnDelay is the effect of all unfinished transactions on one reader.
type txnDelay struct {
	// Finding describes the oldest of them, and age is its age.
	Finding
	age time.Duration
	// held is the number of records that they hold back together.
	held uint64
}

// delayBy returns the effect of the listed transactions, or nil if they have none.
func (rd *txnReader) delayBy(list *quirev1.KafkaTransactionsResponse) (d *txnDelay) {
	held, others := map[int32]uint64{}, uint64(0)
	for _, t := range list.GetTransactions() {
		partitions := slices.DeleteFunc(slices.Clone(t.Partitions), func(p *quirev1.KafkaTransactionPartition) bool {
			return p.Topic != list.Topic || !rd.waitsIn(p)
		})
		groups := slices.DeleteFunc(slices.Clone(t.Groups), func(g string) bool { return g != rd.kafkaGroup })
		switch {
		case len(partitions)+len(groups) == 0:
			continue
		case d == nil:
			what := TxnName(t) + " " + TxnProgress(t) + "; " + TxnEffect(partitions, groups)
			d = &txnDelay{Finding: Finding{KafkaTransaction, TxnSeverity(t), what, TxnRemedy(t)}, age: milliseconds(t.AgeMs)}
		default:
			others++
		}
		for _, p := range partitions { // the records behind two transactions count once
			if known := held[p.Partition]; p.HeldRecords > known {
				held[p.Partition], d.held = p.HeldRecords, d.held+p.HeldRecords-known
			}
		}
	}
	if d != nil && d.held > 0 && rd.kafkaGroup != "" {
		d.What += "; only consumers with isolation.level=read_committed wait for held records"
	}
	if others > 0 {
		d.Do += "; " + command("kafka-txn list", list.Topic) + " shows the transactions of the topic"
		d.What += "; the reader also waits for " + plural(others, "later transaction")
	}
	return d
}

// behindTxns corrects r, the result of all other rules, for the Kafka transactions that delay the reader.
func behindTxns(ctx context.Context, src Source, r Result, rd txnReader) Result {
	s, ok := src.(TxnSource)
	if !ok {
		return r
	}
	list, _ := s.KafkaTransactions(ctx, rd.kafkaGroup) // it fails on an old broker, which has none
	d := rd.delayBy(list)
	if d == nil {
		return r
	}
	absent := r.Cause == NoMembers || r.Cause == NoWorkers
	symptom := absent || slices.Contains([]string{NothingWrong, AtEnd, Empty, FilteredOut, NoOffsets, TooManyMembers}, r.Cause)
	starved := symptom && d.held > 0 && rd.starved(d.held)
	onlyOffsets := d.held == 0 && r.Cause == NothingWrong
	switch {
	case !starved && d.age < notableTxnAge:
	case starved, onlyOffsets:
		if absent { // the consumers will still be missing when the transaction has ended
			r.More = append(r.More, Finding{r.Cause, cmp.Or(r.Severity, severityOf(r.Cause)), r.What, r.Do})
		}
		r.Cause, r.Severity, r.What, r.Do = d.Cause, d.Severity, d.What, d.Do
	case d.Severity.IsProblem():
		return withFindings(r, &d.Finding)
	default:
		r.More = append(r.More, d.Finding)
	}
	return r
}

// groupStarved returns txnReader.starved for a group. Its lag may include aborted records, so a larger lag needs a read.
func groupStarved(ctx context.Context, src Source, g *quirev1.DescribeGroupResponse) func(uint64) bool {
	return func(held uint64) bool {
		p, ok := src.(Prober)
		if allHeld := g.GetLag().GetRecords() <= held; allHeld || !ok {
			return allHeld
		}
		next, _, err := readBriefly(ctx, p.AtCursor(g.Cursor))
		return err == nil && next == Next{}
	}
}

// queueStarved returns txnReader.starved for a queue. Only an estimate counts held records as ready.
func queueStarved(c *quirev1.QueueCounts) func(uint64) bool {
	return func(held uint64) bool { return c.GetReady() == 0 || c.Estimated && c.Ready <= held }
}
