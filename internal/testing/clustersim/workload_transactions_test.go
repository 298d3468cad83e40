//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// groupWorkload copies a log with transactions while members come and go. The copy must be exact.
func groupWorkload(w *world) {
	l := w.newLog("source")
	w.createTopic("copy", client.TopicLog)
	a := w.slowActor("members")
	for i := range 3 {
		g := w.client(a.name).Group("source", "g")
		w.consume(a.name, i > 0, func(ctx context.Context) error {
			return g.Process(ctx, func(_ context.Context, r client.GroupRecord) error {
				a.note(nil)
				r.Tx.Append("copy", record.Record{Key: r.Key, Value: r.Value})
				return nil
			}, client.MemberName(fmt.Sprint("m", i)), client.StartAt(client.FromStart()))
		})
	}
	w.finalChecks = append(w.finalChecks, func() { l.replay("source", false); l.replay("copy", false) })
}

// txQueueWorkload runs the worker from docs/use/transactions.md.
func txQueueWorkload(w *world) {
	l, ordered := w.newLog("orders"), chance(2)
	w.createTopic("events", client.TopicLog)
	w.createTopic("revenue", client.TopicCounter)
	w.createTopic("state", client.TopicCache)
	w.configureQueue("orders", ordered)
	a := w.slowActor("billing")
	for i := range 2 {
		q := w.client(a.name).Queue("orders", "q")
		w.consume(a.name, i > 0, func(ctx context.Context) error {
			return q.Process(ctx, a.billOrder, client.ProcessWorkers(8), client.ClaimLease(5*time.Second))
		})
	}
	w.finalChecks = append(w.finalChecks, func() {
		w.expectEmptyQueue("orders")
		orders := l.replay("orders", false)
		l.replay("events", !ordered)
		w.eventually("revenue", func(ctx context.Context) error { return w.checkRevenue(ctx, orders, ordered) })
	})
}

func (a *actor) billOrder(_ context.Context, job client.Job) error {
	a.note(nil)
	job.Tx.Put("state", job.Key, job.Value)
	job.Tx.Add("revenue", job.Key, 1)
	job.Tx.Append("events", record.Record{Key: job.Key, Value: job.Value})
	if job.Attempt == 1 && chance(30) {
		return errors.New("the handler failed")
	}
	return nil
}

// checkRevenue checks that each order was counted once and, in an ordered queue, that each key has its last state.
func (w *world) checkRevenue(ctx context.Context, orders *view, ordered bool) error {
	total := 0
	for at, last := range orders.last {
		key := at.key
		state, sum, err := w.valueAndSum(ctx, "state", "revenue", key)
		if err != nil || ordered && state != last {
			return fmt.Errorf("key %s has state %d, want %d, error %v", key, state, last, err)
		}
		total += sum
	}
	if total != len(orders.seen) {
		return fmt.Errorf("the revenue is %d for %d orders", total, len(orders.seen))
	}
	return nil
}

func (w *world) valueAndSum(ctx context.Context, cache, counter, key string) (int, int, error) {
	item, _, cacheErr := w.admin.Cache(cache).Get(ctx, []byte(key))
	sum, counterErr := w.admin.Counter(counter).Get(ctx, []byte(key))
	return number(item.Value), int(sum), errors.Join(cacheErr, counterErr)
}

// commitWorkload increments a value and a counter in one conditional transaction, so the two must end up equal.
func commitWorkload(w *world) {
	w.createTopic("stock", client.TopicCache)
	w.createTopic("sales", client.TopicCounter)
	keys := []string{"k0", "k1", "k2", "k3"}
	for i := range 2 {
		a := w.actor(fmt.Sprint("committer", i))
		w.repeat(func(ctx context.Context) {
			a.retryConflicts(func() error { return a.commitSale(ctx, pick(keys...)) })
		})
	}
	w.finally("not-atomic", func(ctx context.Context) error {
		for _, key := range keys {
			if stock, sales, err := w.valueAndSum(ctx, "stock", "sales", key); err != nil || stock != sales {
				return fmt.Errorf("key %s has the value %d and the sum %d, error %v", key, stock, sales, err)
			}
		}
		return nil
	})
}

func (a *actor) commitSale(ctx context.Context, key string) error {
	stock := nativeRegisters{a.Cache("stock")}
	old, version, err := stock.load(ctx, key)
	if err != nil {
		return err
	}
	var tx client.Tx
	tx.Put("stock", []byte(key), value(number(old)+1), ifUnchanged(version))
	tx.Add("sales", []byte(key), 1)
	if _, err := a.Commit(ctx, &tx, fmt.Sprint(rand.Uint64())); err != nil {
		return err
	}
	if now, _, err := stock.load(ctx, key); err == nil && number(now) <= number(old) {
		a.w.failf("effect-invisible", "%s is %d after a commit of %d", key, number(now), number(old)+1)
	}
	return nil
}
