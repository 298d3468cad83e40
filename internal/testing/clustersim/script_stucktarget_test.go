//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// The only replica of a counter is down, so the events of two transactions wait for their adds. Transactions that append
// to other keys of the same log must finish meanwhile, and afterwards the log must have each event once.
func TestStuckTargetDelaysOnlyDependentTransactions(t *testing.T) {
	scenario(t, func(w *world, n1, _, n3 *machine) {
		w.createAt(n3, "stats", client.TopicCounter, "replicas=1")
		w.createAt(n1, "events", client.TopicLog)
		w.createAt(n1, "status", client.TopicCache)
		w.createAt(n1, "jobs", client.TopicLog)
		c := w.via(n1)
		w.must(produce(c, "jobs", 1)(w.ctx))
		event := func(key, value string) *client.Tx {
			tx := new(client.Tx)
			tx.Append("events", record.Record{Key: []byte(key), Value: []byte(value)})
			return tx
		}
		view := func(page string) *client.Tx {
			tx := event(page, "view "+page)
			tx.Add("stats", []byte("views"), 1)
			return tx
		}
		pay := func(order string) *client.Tx {
			tx := event(order, "pay "+order)
			tx.Put("status", []byte(order), []byte("paid"))
			return tx
		}
		byID := func(id string, tx *client.Tx) func(context.Context) error {
			return func(ctx context.Context) error { _, err := c.Commit(ctx, tx, id); return err }
		}
		byJob := func(queue string, tx *client.Tx) func(context.Context) error {
			var jobs []client.Job
			q := c.Queue("jobs", queue)
			w.eventually("claim", func(ctx context.Context) (err error) {
				if jobs, err = q.Claim(ctx, 1, client.ClaimLease(time.Minute)); err == nil && len(jobs) == 0 {
					return fmt.Errorf("queue %s has no job", queue)
				}
				return err
			})
			return func(ctx context.Context) error { return q.Commit(ctx, tx, jobs[0].Receipt) }
		}
		expect := func(finishes bool, what string, commit func(context.Context) error) {
			ctx, cancel := context.WithTimeout(w.ctx, 4*time.Second)
			defer cancel()
			if err := commit(ctx); (err == nil) != finishes {
				w.failf("stuck-target", "%s returned %v", what, err)
			}
		}

		w.must(byID("start", pay("0"))(w.ctx))
		restart := faults["kill"](w, n3)
		time.Sleep(failoverTime)
		expect(false, "a view with a message ID", byID("view", view("a")))
		expect(true, "a payment with a message ID", byID("pay", pay("1")))
		expect(false, "a view of a job", byJob("views", view("b")))
		expect(true, "a payment of another queue", byJob("payments", pay("2")))
		expect(false, "an append to the key of a waiting one", byID("later", event("a", "after view a")))
		if d, err := c.Queue("jobs", "views").Why(w.ctx); err != nil || !strings.Contains(d.What, `"stats"`) {
			w.failf("why", "the diagnosis is %+v, %v; want the name of the stuck topic", d, err)
		}

		restart()
		w.eventually("append", byID("later", event("a", "after view a")))
		w.eventually("view", byID("view", view("a")))
		w.eventually("events", func(ctx context.Context) error {
			page, err := c.Fetch(ctx, "events", client.FromStart())
			if err != nil {
				return err
			}
			var got []string
			for _, rec := range page.Records {
				got = append(got, string(rec.Value))
			}
			want := []string{"after view a", "pay 0", "pay 1", "pay 2", "view a", "view b"}
			if !slices.Equal(slices.Sorted(slices.Values(got)), want) || slices.Index(got, "view a") > slices.Index(got, "after view a") {
				return fmt.Errorf("the events are %q", got)
			}
			if views, err := c.Counter("stats").Get(ctx, []byte("views")); err != nil || views != 2 {
				return fmt.Errorf("the counter has %d views: %v", views, err)
			}
			return nil
		})
	})
}
