//go:build ci

package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// asOrderWorker is the environment variable that makes the test binary process orders. Its value lists the brokers.
const asOrderWorker = "QUIRE_ORDER_WORKER"

// An order's key is its customer and its value is its number, from which everything else follows.
const (
	customers = 50
	products  = 8
	// Every stockEvery-th order also updates its product's count with a conditional put.
	stockEvery = 20
)

func customerOf(order int) []byte { return fmt.Append(nil, "customer", order%customers) }
func productOf(order int) []byte  { return fmt.Append(nil, "product", order/stockEvery%products) }
func centsOf(order int) int64     { return int64(order*7919%20_000 + 1) }

// processOrders is the body of a worker process. It consumes the orders both as a queue and as a group, and returns
// only after an error.
func processOrders(brokers string) int {
	ctx := context.Background()
	cl, err := client.Dial(ctx, brokers, client.WithReconnectTimeout(waitTimeout))
	if err == nil {
		failed := make(chan error, 2)
		go func() {
			failed <- cl.Queue("orders", "billing").Process(ctx, func(ctx context.Context, job client.Job) error {
				return bill(ctx, cl, &job)
			}, client.ProcessWorkers(8), client.ClaimLease(2*time.Second))
		}()
		go func() {
			failed <- cl.Group("orders", "invoicing").Process(ctx, func(ctx context.Context, r client.GroupRecord) error {
				return invoice(ctx, cl, &r)
			}, client.MemberSessionTimeout(2*time.Second))
		}()
		err = <-failed
	}
	fmt.Fprintln(os.Stderr, "the worker has failed:", err)
	return 1
}

// bill writes an order's status and event, which both name this run of the handler, and adds to the revenue.
func bill(ctx context.Context, cl *client.Client, job *client.Job) error {
	order, _ := strconv.Atoi(string(job.Value))
	run := []byte(rand.Text())
	job.Tx.Put("status", job.Value, run)
	job.Tx.Add("revenue", job.Key, centsOf(order))
	job.Tx.Append("events", record.Record{Key: job.Value, Value: run})
	if order%stockEvery != 0 {
		return nil
	}
	item, found, err := cl.Cache("totals").Get(ctx, productOf(order))
	sold, _ := strconv.Atoi(string(item.Value))
	condition := client.IfAbsent()
	if found {
		condition = client.IfVersion(item.Version)
	}
	job.Tx.Put("totals", productOf(order), fmt.Append(nil, sold+1), condition)
	return err
}

// invoice appends an invoice without a key, and counts the customer's orders. That needs no condition, because the
// group processes the records of a key serially.
func invoice(ctx context.Context, cl *client.Client, r *client.GroupRecord) error {
	r.Tx.Append("invoices", record.Record{Value: r.Value})
	for {
		item, _, err := r.Tx.Get(ctx, cl.Cache("totals"), r.Key)
		if err == nil {
			orders, _ := strconv.Atoi(string(item.Value))
			r.Tx.Put("totals", r.Key, fmt.Append(nil, orders+1))
		}
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
}
