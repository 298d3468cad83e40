//go:build simruntime

package clustersim

import (
	"context"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const handlerTimeout = 500 * time.Millisecond

// workersWorkload copies a log through a queue and through a group, with handlers that panic, hang and meet quotas, and workers
// that are stopped at a deadline. Both copies must be exact, and the group's must keep the order of each key.
func workersWorkload(w *world) {
	l := w.newLog("work")
	w.createTopic("queue-copy", client.TopicLog)
	w.createTopic("group-copy", client.TopicLog)
	w.configureQueue("work", false)
	jobs, members := w.slowActor("workers"), w.slowActor("working-members")
	for i := range 2 {
		q, g := w.client(jobs.name).Queue("work", "q"), w.client(members.name).Group("work", "g")
		w.consume(jobs.name, i > 0, func(ctx context.Context) error {
			return q.Process(ctx, func(_ context.Context, job client.Job) error {
				return jobs.copyUnreliably(job.Tx, "queue-copy", job.Record)
			}, client.ProcessWorkers(8), client.ClaimLease(5*time.Second), client.ProcessTimeout(handlerTimeout),
				client.ProcessShutdownTimeout(handlerTimeout/2), client.ProcessOnWait(jobs.logWait))
		})
		w.consume(members.name, i > 0, func(ctx context.Context) error {
			return g.Process(ctx, func(_ context.Context, r client.GroupRecord) error {
				return members.copyUnreliably(r.Tx, "group-copy", r.Record)
			}, client.OnFailure(func(_ context.Context, r client.GroupRecord, _ error) error {
				r.Tx.Append("group-copy", record.Record{Key: r.Key, Value: r.Value})
				return nil
			}), client.MemberTimeout(handlerTimeout), client.MemberShutdownTimeout(handlerTimeout/2), client.MemberOnWait(members.logWait))
		})
	}
	w.finalChecks = append(w.finalChecks, func() {
		w.expectEmptyQueue("work")
		l.replay("work", false)
		l.replay("queue-copy", true)
		l.replay("group-copy", false)
	})
}

// copyUnreliably adds a copy of r to tx, and then sometimes fails. The copy appears twice if a failed call's effects are kept.
func (a *actor) copyUnreliably(tx *client.Tx, topic string, r record.Record) error {
	a.note(nil)
	tx.Append(topic, record.Record{Key: r.Key, Value: r.Value})
	switch {
	case chance(50):
		panic("the handler has a bug")
	case chance(100):
		return status.New(status.Quota, "the handler has reached a quota")
	case chance(200):
		time.Sleep(between(handlerTimeout+time.Millisecond, 3*time.Second))
		tx.Append(topic, record.Record{Key: r.Key, Value: r.Value})
	}
	return nil
}

func (a *actor) logWait(err error) { a.w.logf("%s waits: %v", a.name, err) }
