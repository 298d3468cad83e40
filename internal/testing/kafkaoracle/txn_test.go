//go:build oracle

package kafkaoracle

import (
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// awaitTxnCoordinator waits until Kafka has created and loaded the topics in which it stores groups and transactions.
func (r *run) awaitTxnCoordinator() {
	r.awaitCoordinator()
	find := &kmsg.FindCoordinatorRequest{Version: 1, CoordinatorType: 1, CoordinatorKey: r.prefix, CoordinatorKeys: []string{r.prefix}}
	r.prepare(r.kafka, func() {
		await(r.t, "Kafka's coordinator of transactions", func() bool {
			return call[*kmsg.FindCoordinatorResponse](r.kafka, find).ErrorCode == 0 &&
				r.unknownProducer("").state(r.kafka).ErrorCode == kerr.TransactionalIDNotFound.Code
		})
	})
	find.Version = r.version(kmsg.FindCoordinator, 1)
	r.request("a transactional ID", find)
	r.versions[kmsg.AddPartitionsToTxn.Int16()] = [2]int16{0, 3} // later versions are for brokers
}

// playTransactions interleaves the valid requests of three producers with plain writes, and reads the results.
func playTransactions(r *run) {
	r.awaitTxnCoordinator()
	a, b, group := r.createTopic(2), r.createTopic(1), r.prefix+"g"
	partitions := []partition{a, {a.topic, 1}, b}
	producers := []*txnProducer{r.newTxnProducer("x"), r.newTxnProducer("y"), r.newTxnProducer("z")}
	plain, open := r.unknownProducer("no producer"), map[*txnProducer]bool{}
	for step := range int64(120) {
		i, at := r.IntN(len(producers)), pick(r, partitions...)
		switch p := producers[i]; r.IntN(14) {
		case 0, 1, 2, 3:
			open[p] = true
			r.stopIfDiverged(p.addPartitions("", at))
			r.stopIfDiverged(p.write("", at))
			p.describeAt("after a write", at)
		case 4:
			open[p] = true
			r.stopIfDiverged(p.addGroup("", group))
			r.stopIfDiverged(p.sendOffset("", group, outsider, partitions[i], step))
		case 5, 6, 7:
			if open[p] {
				r.stopIfDiverged(p.end("", !r.oneIn(3)))
				delete(open, p)
			}
		case 8:
			producers[i] = p.restart("a restart", txnTimeoutMillis)
		case 9:
			r.stopIfDiverged(plain.writeBatch("", at, newBatch(uncompressed, r.repeat(2, 10)...), nil))
		case 10, 11:
			r.readIsolated("among transactions", at)
		case 12:
			r.fetchStableOffsets("among transactions", group, at)
		case 13:
			p.describe("among transactions")
			r.listTransactions(pick(r, nil, []string{"Ongoing"}, []string{"Empty", "CompleteAbort", "ongoing"}), producers[:i]...)
		}
	}
	for _, p := range producers {
		p.restart("at the end", txnTimeoutMillis)
	}
	for _, at := range partitions {
		r.readIsolated("at the end", at)
	}
	r.fetchStableOffsets("at the end", group)
}

// fetchStableOffsets fetches offsets with and without the demand that no transaction is about to change them.
func (r *run) fetchStableOffsets(note, group string, partitions ...partition) {
	r.t.Helper()
	for _, stable := range []bool{true, false} {
		req := offsetFetchRequest(r.version(kmsg.OffsetFetch, 7), group, partitions...)
		req.RequireStable = stable
		r.request(fmt.Sprintf("%v, stable=%t, %s", partitions, stable, note), req)
	}
}

// txnCase is a scripted test with a new producer, two empty partitions and a new group.
type txnCase struct {
	*txnProducer
	at, other partition
	group     string
}

// playTxnErrors sends the requests of transactions in the wrong state, from the wrong producer, and too late.
func playTxnErrors(r *run) {
	r.awaitTxnCoordinator()
	cases := []func(txnCase){
		txnCase.initializeBadly, txnCase.endInEachState, txnCase.writeOutside, txnCase.claimOtherProducer, txnCase.fence,
		txnCase.recoverEpoch, txnCase.commitOffsets, txnCase.commitAsMember, txnCase.seekTimes, txnCase.loseTopic, txnCase.timeOut,
	}
	topic := r.createTopic(int32(2 * len(cases))).topic
	for i, play := range cases {
		c := txnCase{r.newTxnProducer(fmt.Sprint("p", i)), partition{topic, int32(2 * i)}, partition{topic, int32(2*i + 1)}, fmt.Sprint(r.prefix, "g", i)}
		play(c)
		r.readIsolated("after the case", c.at)
		r.readIsolated("after the case", c.other)
	}
}

// begin opens a transaction that has a batch and an offset.
func (c txnCase) begin() {
	c.addPartitions("", c.at)
	c.write("", c.at)
	c.addGroup("", c.group)
	c.sendOffset("", c.group, outsider, c.at, int64(len(c.history)))
}

// tryAll sends each request as a producer that must be rejected.
func (c txnCase) tryAll(note string, p *txnProducer) {
	p.addPartitions(note, c.other)
	p.write(note+", to a partition that was added", c.at)
	p.write(note+", to a partition that was not added", c.other)
	p.addGroup(note, c.group)
	p.sendOffset(note, c.group, outsider, c.other, 1_000_000) // for c.at, Kafka would lose the pending offset of the producer's successor
	p.end(note, true)
	p.end(note, false)
}

func (c txnCase) initializeBadly() {
	for _, millis := range []int32{-1, 0, 3_600_000, math.MaxInt32} {
		c.unknownProducer(fmt.Sprint("t", millis)).restart(fmt.Sprintf("a timeout of %d ms", millis), millis)
	}
	c.unknownProducer("t0").describe("never initialized")
	c.shifted(0, -1).raiseEpoch("a producer ID without an epoch")
	c.unknownProducer("expired").shifted(1<<40, 5).raiseEpoch("an unknown transactional ID")
	c.describeAt("a missing partition", partition{c.at.topic, 1000})
	c.describeAt("a missing topic", partition{c.prefix + "missing", 0})
}

func (c txnCase) endInEachState() {
	c.describe("before the first transaction")
	c.end("before the first transaction", true)
	c.end("before the first transaction", false)
	for _, commit := range []bool{true, false} {
		c.begin()
		c.describe("open")
		c.readIsolated("open", c.at)
		c.end("open", commit)
		c.end("again", commit)
		c.end("after the opposite", !commit)
		c.describe("ended")
		c.describeAt("ended", c.at)
	}
	c.addPartitions("", c.at, c.other)
	c.readIsolated("added without a write", c.at)
	c.end("without a write", true)
	restarted := c.restart("after a commit", txnTimeoutMillis)
	restarted.describe("after a restart")
	restarted.end("after a restart", true)
	c.end("again, after a restart", true)
	c.tryAll("fenced between transactions", c.txnProducer)
	c.compare("ListOffsets: after markers", func(s *side) facts { return facts{"end": fmt.Sprint(s.offset(c.other, latest))} })
}

func (c txnCase) writeOutside() {
	c.write("before the first transaction", c.at)
	c.addPartitions("with missing ones", c.at, partition{c.at.topic, 1000}, partition{c.prefix + "missing", 0})
	c.describe("after a rejected addition")
	c.write("after a rejected addition", c.at)
	c.addPartitions("", c.at)
	c.write("to a partition that was not added", c.other)
	b := c.nextBatch(c.at)
	c.writeBatch("", c.at, b, &c.id)
	c.writeBatch("a retry", c.at, b, &c.id)
	gap, idempotent := c.nextBatch(c.at), c.nextBatch(c.at)
	c.writeBatch("without the transactional ID", c.at, gap, nil)
	gap.FirstSequence++
	c.writeBatch("after a gap", c.at, gap, &c.id)
	idempotent.Attributes &^= transactionalBatch
	c.writeBatch("not transactional, during a transaction", c.at, idempotent, nil)
	c.end("", true)
	c.write("after the commit", c.at)
	c.writeBatch("a retry after the commit", c.at, b, &c.id)
	c.addPartitions("", c.other)
	c.write("to a partition of the previous transaction", c.at)
	c.end("", false)
	c.write("after the abort", c.other)
}

func (c txnCase) claimOtherProducer() {
	c.begin()
	c.tryAll("an unknown transactional ID", c.unknownProducer("unknown").shifted(1<<40, 1))
	c.tryAll("another producer ID", c.shifted(1<<40, 0))
	future := c.shifted(0, 1)
	future.addPartitions("a future epoch", c.other)
	future.end("a future epoch", true)
	c.shifted(1<<40, 0).raiseEpoch("another producer ID")
	c.describe("after the requests of others")
	c.end("", true)
	c.fetchStableOffsets("after the requests of others", c.group)
}

func (c txnCase) fence() {
	c.begin()
	old := c.txnProducer
	c.txnProducer = old.restart("during a transaction", txnTimeoutMillis)
	c.describe("after fencing")
	c.readIsolated("after fencing", c.at)
	c.fetchStableOffsets("after fencing", c.group, c.at)
	c.tryAll("fenced", old)
	old.raiseEpoch("fenced")
	c.begin()
	c.tryAll("fenced, during its successor's transaction", old)
	c.end("", true)
	c.fetchStableOffsets("after the successor's commit", c.group)
}

func (c txnCase) recoverEpoch() {
	first := c.txnProducer
	c.txnProducer = first.raiseEpoch("between transactions")
	first.raiseEpoch("a retry")
	c.describe("after the retry")
	c.begin()
	c.end("", false)
	c.shifted(0, 1).raiseEpoch("a future epoch")
	c.txnProducer = c.raiseEpoch("after an abort")
	first.raiseEpoch("two epochs ago")
	c.addPartitions("", c.at)
	b := c.nextBatch(c.at)
	b.FirstSequence = 7
	c.writeBatch("a new epoch that does not start at 0", c.at, b, &c.id)
	c.write("", c.at)
	c.end("", true)
}

func (c txnCase) commitOffsets() {
	c.sendOffset("before the first transaction", c.group, outsider, c.at, 1)
	c.addPartitions("", c.at)
	c.sendOffset("to a group that was not added", c.group, outsider, c.at, 2)
	for i, commit := range []bool{true, false, true} {
		c.addGroup("", c.group)
		c.fetchStableOffsets("with the group added", c.group, c.at)
		c.sendOffset("", c.group, outsider, c.at, int64(30-i))
		c.sendOffset("a missing topic", c.group, outsider, partition{c.prefix + "missing", 0}, 3)
		c.fetchStableOffsets("pending", c.group, c.at)
		c.fetchStableOffsets("beside a pending one", c.group, c.other)
		c.fetchStableOffsets("pending", c.group)
		c.end("", commit)
		c.sendOffset("after the end", c.group, outsider, c.at, 4)
		c.fetchStableOffsets("ended", c.group)
	}
	c.begin()
	c.commit(c.group, outsider, c.at)
	c.end("", true)
	c.fetchStableOffsets("after a plain commit during the transaction", c.group)
}

func (c txnCase) commitAsMember() {
	g := &groupScenario{run: c.run, group: c.group, subscribed: c.at}
	member := caller{"member", new("instance"), 1}
	c.addGroup("", c.group)
	g.rebalance(member)
	c.sendOffset("before the assignment", c.group, member, c.at, 1)
	g.sync()
	for i, by := range []caller{
		member, outsider,
		{member.member, nil, 1},
		{member.member, member.instance, 0},
		{member.member, member.instance, 2},
		{"nobody", nil, 1},
		{"nobody", member.instance, 1},
		{member.member, new("unknown"), 1},
	} {
		c.sendOffset("in a stable group", c.group, by, c.at, int64(10+i))
	}
	g.leave(0)
	c.sendOffset("after leaving", c.group, member, c.at, 20)
	c.end("after the member has left", true)
	c.fetchStableOffsets("after the member has left", c.group)
}

// seekTimes uses times in the future, because Kafka's markers have the time of day, and a seek finds them too.
func (c txnCase) seekTimes() {
	for i, commit := range []bool{true, false} {
		time := c.start + int64(i+1)*600_000
		b := newBatch(uncompressed, message{time: time})
		b.Attributes, b.FirstSequence = transactionalBatch, int32(i)
		c.addPartitions("", c.at)
		c.writeBatch("", c.at, b, &c.id)
		c.seekIsolated("the time of an undecided record", c.at, time)
		c.end("", commit)
		c.seekIsolated(fmt.Sprintf("the time of a record after commit=%t", commit), c.at, time)
	}
}

func (c txnCase) loseTopic() {
	doomed := c.createTopic(1)
	c.addPartitions("", doomed, c.at)
	c.write("", doomed)
	c.write("", c.at)
	c.request(doomed.topic, &kmsg.DeleteTopicsRequest{Version: 1, TopicNames: []string{doomed.topic}, TimeoutMillis: requestTimeoutMillis})
	c.settle(doomed.topic)
	c.end("with a deleted topic", true)
}

func (c txnCase) timeOut() {
	c.txnProducer = c.restart("a short timeout", 5000)
	c.begin()
	for _, s := range c.sides() {
		c.awaitState(s, func(state string) bool { return state == "CompleteAbort" })
	}
	c.describe("timed out")
	c.readIsolated("timed out", c.at)
	c.fetchStableOffsets("timed out", c.group, c.at)
	c.tryAll("timed out", c.txnProducer)
	c.raiseEpoch("timed out")
	c.txnProducer = c.restart("timed out", txnTimeoutMillis)
	c.begin()
	c.end("", true)
}
