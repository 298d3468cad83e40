package queues

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// If a redrive appended a dead letter's record as a new one, the topic's other queues and groups would process it again. In a
// topic that is read by key, it would also overwrite a newer value or add a delta twice. It therefore returns the record to
// its own queue.
//
// One atomic write replaces the dead letter with a key in the same store, so that neither a crash nor a backup can find the job
// in both places or in none. The inbox of the job's shard then moves it into a run.

// requeue replaces dead letters with redriven records.
func (rd *redriver) requeue(ctx context.Context, letters []*storedLetter) error {
	q := rd.q
	if len(letters) == 0 {
		return nil
	}
	if err := rd.mover.moveNow(ctx, letters); err != nil {
		return err
	}
	rd.requeues.Add(1)
	defer rd.requeues.Add(1)
	var values []kv.Change
	groups := make([][]leader.KeyWrite, len(letters))
	for i, l := range letters {
		r, place := l.letter.Record, placeOf(l.key)
		q.mu.Lock()
		q.refreshTopic()
		r.Id, r.Redriven, r.Attempt = "", true, q.state.TagOfJob(place, hashOf(r.Key, place))
		q.mu.Unlock()
		var entry []kv.Change
		if err := q.svc.encodeStored(q.keys.due(rq.RedrivenDue(ident.Timestamp(l.letter.DiedUs)), place), r, r, &values, &entry); err != nil {
			return err
		}
		ops := append(rd.deleteAttachments(l), leader.KeyWrite{Key: entry[0].Key, Value: entry[0].Value})
		ops = append(ops, q.indexForOlderOwners(entry[0].Key)...)
		groups[i] = append(ops, leader.KeyWrite{Key: l.key, Change: leader.KeyDelete, Condition: keyindex.Condition{IfVersion: l.version}})
	}
	var errs []error
	err := q.letters.write(ctx, func(to statestore.Fenced) error { // runs once, because rd.settling is held
		err := to.Write(ctx, values...)
		if err == nil {
			errs = to.Apply(ctx, groups...)
		}
		return err
	})
	if err != nil {
		return err
	}

	var failed error
	q.mu.Lock()
	for i, l := range letters {
		switch err := errs[i]; {
		case status.CodeOf(err) == status.ConditionFailed:
			failed = status.New(status.Unavailable, "dead letter %s changed during its redrive", l.letter.Id)
		case err != nil:
			failed = err
		default:
			q.state.DeadRedriven(l.letter.Record.Attempt)
		}
	}
	q.own.MarkUnsaved()
	rd.inbox.expect()
	q.mu.Unlock()
	// The redrive is durable, so it must not fail now. An inbox tries again by itself, and that of a shard that misses this
	// request finds its jobs in queue.maintainStores.
	_, _ = rd.shards.callOthers(ctx, q.partRequest(peerpb.QueuePartRequest_KIND_RELEASE_DEAD))
	_ = rd.inbox.awaitRedriven(ctx)
	return failed
}
