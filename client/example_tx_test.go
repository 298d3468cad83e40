package client_test

import (
	"context"
	"fmt"
	"log"
	"strconv"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// openShop is like open, and also creates the cache "status", the counter "revenue" and the log "events".
func openShop(ctx context.Context, orders ...record.Record) (c *client.Client, stop func()) {
	c, stop = open(ctx, "orders", orders...)
	for name, typ := range map[string]string{"status": "cache", "revenue": "counter", "events": "log"} {
		if _, err := c.Admin().CreateTopic(ctx, name, client.TopicConfig{Type: typ}); err != nil {
			log.Fatal(err)
		}
	}
	return c, stop
}

func ExampleTx() {
	ctx := context.Background()
	c, end := openShop(ctx, order("17", "1250"), order("18", "800"))
	defer end()
	working, stop := context.WithCancel(ctx)
	left := 2
	err := c.Queue("orders", "billing").Process(working, func(_ context.Context, job client.Job) error {
		if left--; left == 0 {
			stop()
		}
		cents, err := strconv.ParseInt(string(job.Value), 10, 64)
		if err != nil {
			return client.ErrReject
		}
		job.Tx.Put("status", job.Key, []byte("paid"))
		job.Tx.Add("revenue", []byte("total"), cents)
		job.Tx.Append("events", record.Record{Key: job.Key, Value: []byte("paid")})
		return nil // commits the three writes with the acknowledgement
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(c.Counter("revenue").Get(ctx, []byte("total")))
	// Output: 2050 <nil>
}

func ExampleQueue_Commit() {
	ctx := context.Background()
	c, end := openShop(ctx, order("17", "tea"), order("18", "jam"))
	defer end()
	billing := c.Queue("orders", "billing")
	jobs, err := billing.Claim(ctx, 100)
	if err != nil {
		log.Fatal(err)
	}
	var tx client.Tx
	var receipts []string
	for _, job := range jobs {
		tx.Add("revenue", []byte("orders"), 1)
		receipts = append(receipts, job.Receipt)
	}
	fmt.Println(billing.Commit(ctx, &tx, receipts...))
	fmt.Println(billing.Commit(ctx, &tx, receipts...)) // a repetition changes nothing
	fmt.Println(c.Counter("revenue").Get(ctx, []byte("orders")))
	// Output:
	// <nil>
	// <nil>
	// 2 <nil>
}

func ExampleMember_Tx() {
	ctx := context.Background()
	c, end := openShop(ctx, order("17", "tea"), order("18", "jam"))
	defer end()
	member, err := c.Group("orders", "copier").Join(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer member.Close()
	recs, err := member.Poll(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for _, rec := range recs {
		member.Tx().Append("events", record.Record{Key: rec.Key, Value: rec.Value})
	}
	fmt.Println(member.Tx().Len(), member.Commit(ctx)) // the next Poll would commit them too
	// Output: 2 <nil>
}

func ExampleClient_Commit() {
	ctx := context.Background()
	c, end := openShop(ctx)
	defer end()
	var tx client.Tx
	tx.Put("status", []byte("17"), []byte("placed"), client.IfAbsent())
	tx.Append("orders", order("17", "1250"))
	fmt.Println(c.Commit(ctx, &tx, "request-1"))
	fmt.Println(c.Commit(ctx, &tx, "request-1"))
	_, err := c.Commit(ctx, &tx, "request-2")
	fmt.Println(status.CodeOf(err))
	// Output:
	// false <nil>
	// true <nil>
	// condition_failed
}

func ExampleTx_Add() {
	ctx, stop := context.WithCancel(context.Background())
	c, end := openShop(context.Background(), order("17", "1250"))
	defer end()
	price := func(job client.Job) int64 {
		stop() // this example handles one job
		cents, _ := strconv.ParseInt(string(job.Value), 10, 64)
		return cents
	}
	err := c.Queue("orders", "billing").Process(ctx, func(ctx context.Context, job client.Job) error {
		job.Tx.Put("status", job.Key, []byte("paid"))
		job.Tx.Add("revenue", []byte("total"), price(job))
		job.Tx.Append("events", record.Record{Key: job.Key, Value: job.Value})
		return nil // commits all three with the acknowledgement
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(c.Counter("revenue").Get(context.Background(), []byte("total")))
	// Output: 1250 <nil>
}

func ExampleTx_Append() {
	ctx := context.Background()
	c, end := openShop(ctx)
	defer end()
	order, price, requestID := []byte("17"), []byte("1250"), "request-1"
	var tx client.Tx
	tx.Put("status", order, []byte("placed"))
	tx.Append("orders", record.Record{Key: order, Value: price})
	repeated, err := c.Commit(ctx, &tx, requestID)
	fmt.Println(repeated, err)
	// Output: false <nil>
}

func ExampleTx_Put() {
	ctx := context.Background()
	c, end := openShop(ctx, order("17", "tea"))
	defer end()
	for name, typ := range map[string]string{"stock": "cache", "shipments": "log"} {
		if _, err := c.Admin().CreateTopic(ctx, name, client.TopicConfig{Type: typ}); err != nil {
			log.Fatal(err)
		}
	}
	if _, err := c.Cache("stock").Put(ctx, []byte("tea"), []byte("5")); err != nil {
		log.Fatal(err)
	}
	minusOne := func(count []byte) []byte {
		n, _ := strconv.Atoi(string(count))
		return []byte(strconv.Itoa(n - 1))
	}
	working, stop := context.WithCancel(ctx)
	err := c.Queue("orders", "shipping").Process(working, func(ctx context.Context, job client.Job) error {
		defer stop() // this example handles one job
		item := job.Value
		stock, _, err := c.Cache("stock").Get(ctx, item)
		if err != nil {
			return err
		}
		job.Tx.Put("stock", item, minusOne(stock.Value), client.IfVersion(stock.Version))
		job.Tx.Append("shipments", record.Record{Key: job.Key, Value: item})
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	stock, _, err := c.Cache("stock").Get(ctx, []byte("tea"))
	fmt.Println(string(stock.Value), err)
	// Output: 4 <nil>
}
