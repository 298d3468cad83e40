package queues

import (
	"context"
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// If a redrive appended a dead letter's record as a new one, the topic's other queues and groups would process it again. In a
// topic that is read by key, it would also overwrite a newer value or add a delta twice. It therefore returns the record to
// its own queue.
//
// One atomic write replaces the dead letter with a redriven record, which the queue loads, delivers and deletes like a
// delayed record that is due; see rq.RedrivenDue. It stays in the store of dead letters instead of moving to the
// schedule, so that neither a crash nor a backup can find it in both places or in none.

// The first byte after the queue's prefix divides its keys in the store of dead letters.
const (
	letterKind   = 0 // the first byte of a range ID
	rescuedKind  = 'k'
	redrivenKind = 'r'
)

func letterPrefix(key []byte) []byte { return append(queuePrefix(key), letterKind) }

// redrivenPrefix returns the key prefix of the queue's redriven records. Like schedulePrefix, it changes with each reset.
func (q *queue) redrivenPrefix() []byte {
	return binary.BigEndian.AppendUint64(append(queuePrefix(q.key), redrivenKind), q.state.Generation)
}

// storeOfDue returns the name of the store that holds the records with the given due time.
func storeOfDue(due ident.Timestamp) string {
	if rq.IsRedriven(due) {
		return deadTopic
	}
	return scheduleTopic
}

// requeues reports whether a redrive returns records to the queue instead of appending them to the topic.
func (q *queue) requeues() bool { return q.b.Level().Has(feature.Requeue) }

// requeue replaces dead letters with redriven records.
func (q *queue) requeue(ctx context.Context, dead *statestore.Store, letters []*storedLetter) error {
	if len(letters) == 0 {
		return nil
	}
	var values []kv.Change
	var ops []leader.KeyWrite
	firstOp := make([]int, len(letters))
	for i, l := range letters {
		r, place := l.letter.Record, placeOf(l.key)
		r.Id, r.Redriven, r.Attempt = "", true, q.state.TagOfKey(hashOf(r.Key, place))
		var entry []kv.Change
		if _, err := q.svc.encodeStored(q.dueKey(rq.RedrivenDue(ident.Timestamp(l.letter.DiedUs)), place), r, r, &values, &entry); err != nil {
			return err
		}
		firstOp[i] = len(ops)
		ops = append(ops, leader.KeyWrite{Key: entry[0].Key, Value: entry[0].Value, WithNext: true})
		if l.overflowed {
			ops = append(ops, leader.KeyWrite{Key: overflowKey(l.key), Change: leader.KeyDelete, WithNext: true})
		}
		ops = append(ops, leader.KeyWrite{Key: l.key, Change: leader.KeyDelete, IfVersion: l.version})
	}
	if err := q.own.ConfirmOwnership(ctx); err != nil {
		return err
	}
	if err := dead.Write(values...); err != nil {
		return err
	}
	outcomes := dead.WriteInOrder(ops)

	var failed error
	q.mu.Lock()
	for i, l := range letters {
		switch err := outcomes[firstOp[i]].Err; {
		case status.CodeOf(err) == status.ConditionFailed:
			failed = status.New(status.Unavailable, "dead letter %s changed during its redrive", l.letter.Id)
		case err != nil:
			failed = err
		default:
			q.state.DeadRedriven(l.letter.Record.Attempt)
		}
	}
	q.own.MarkUnsaved()
	q.loadRedriven()
	q.mu.Unlock()
	// A shard that misses this request finds its records in maintainKeyed.
	_, _ = q.callOtherParts(ctx, partRequest(&q.own.Target, peerpb.QueuePartRequest_KIND_RELEASE_DEAD))
	return failed
}

// loadRedriven makes the queue look for redriven records. The caller must hold q.mu.
func (q *queue) loadRedriven() {
	if q.requeues() {
		q.lowerNextDue(1)
		q.pollSchedule()
	}
}
