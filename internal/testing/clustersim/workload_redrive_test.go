//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quirelog/quire/client"
)

// redriveWorkload has two queues and a group count the records of one log, in transactions. Both queues reject jobs, which an
// operator redrives. Each of the three sums must equal the number of records, and a stream reader must see each redrive once.
func redriveWorkload(w *world) {
	l := w.newLog("invoices")
	w.createTopic("counted", client.TopicCounter)
	queues := []string{"q", "mails"}
	w.configureQueue("invoices", chance(2))
	w.eventually("create", func(ctx context.Context) error {
		_, err := w.admin.Queue("invoices", "mails").Alter(ctx, map[string]string{"max-attempts": "0"})
		return err
	})
	for _, name := range queues {
		w.countAndReject(name)
	}
	members := w.slowActor("auditors")
	for i := range 2 {
		g := w.client(members.name).Group("invoices", "g")
		w.consume(members.name, i > 0, func(ctx context.Context) error {
			return g.Process(ctx, func(_ context.Context, r client.GroupRecord) error {
				members.note(nil)
				r.Tx.Add("counted", []byte("g"), 1)
				return nil
			}, client.MemberName(fmt.Sprint("m", i)), client.StartAt(client.FromStart()))
		})
	}
	w.finally("redrive-not-exact", func(ctx context.Context) error {
		originals, err := w.countOriginals(ctx, l.topic)
		for _, name := range queues {
			q := w.admin.Queue("invoices", name)
			_, redriveErr := q.RedriveAll(ctx)
			if d, describeErr := q.Describe(ctx); describeErr != nil || d.Depth > 0 {
				return fmt.Errorf("queue %s is %+v, errors %v and %v", name, d, redriveErr, describeErr)
			}
		}
		for _, name := range append(queues, "g") {
			if sum, getErr := w.admin.Counter("counted").Get(ctx, []byte(name)); int(sum) != originals {
				err = errors.Join(err, getErr, fmt.Errorf("%s has counted %d of %d records", name, sum, originals))
			}
		}
		if d, describeErr := w.admin.Group("invoices", "g").Describe(ctx); describeErr != nil || d.Lag.Records > 0 {
			err = errors.Join(err, describeErr, fmt.Errorf("the group has a lag of %d", d.Lag.Records))
		}
		return err
	})
}

// countAndReject starts a worker that counts or rejects the jobs of a queue, and an operator who redrives them.
func (w *world) countAndReject(name string) {
	a := w.slowActor("invoices-" + name)
	q := w.client(a.name).Queue("invoices", name)
	w.consume(a.name, false, func(ctx context.Context) error {
		return q.Process(ctx, func(_ context.Context, job client.Job) error {
			a.note(nil)
			if job.Tx.Add("counted", []byte(name), 1); chance(15) {
				return client.ErrReject
			}
			return nil
		}, client.ProcessWorkers(8), client.ClaimLease(5*time.Second))
	})
	w.writers.Go(func() {
		for sleep(w.writing, between(time.Second, 10*time.Second)) {
			ctx, cancel := context.WithTimeout(w.writing, 10*time.Second)
			_, _ = q.RedriveAll(ctx) // the final check redrives the rest
			cancel()
		}
	})
}

// countOriginals returns the number of a log's records that are not a redrive's copies. It fails the run if a copy is repeated.
func (w *world) countOriginals(ctx context.Context, topic string) (n int, err error) {
	reader, err := w.admin.Read(ctx, topic, client.FromStart())
	if err != nil {
		return 0, err
	}
	copies := map[string]bool{}
	for r, err := range reader.All() {
		if err != nil {
			return 0, err
		}
		if r.OriginalID() == "" {
			n++
			continue
		}
		id := fmt.Sprint(r.Headers)
		if copies[id] {
			w.failf("redrive-repeated", "%s has two copies with the headers %s", topic, id)
		}
		copies[id] = true
	}
	return n, nil
}
