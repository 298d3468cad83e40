// Result enqueues a job and waits for its result.
//
//	quire topic create requests
//	quire topic create results --type cache
//	go run ./result &       # a worker
//	go run ./result 12      # prints 144
//
// The worker stores the result in a cache, in the transaction that acknowledges the job. The caller watches that key. A
// result is kept for a day, so any program that knows the request's ID can wait for it, also after a restart.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

const resultTTL = 24 * time.Hour

// A result has a value, or the reason why the job can never succeed.
type result struct {
	Value int64
	Error string `json:",omitempty"`
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := client.Dial(ctx, os.Getenv("QUIRE_ADDR"))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	if len(os.Args) < 2 {
		if err := work(ctx, c); err != nil {
			log.Fatal(err)
		}
		return
	}
	// A job that becomes a dead letter has no result, so always wait with a deadline.
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	id := rand.Text()
	if err := submit(ctx, c, id, os.Args[1]); err != nil {
		log.Fatal(err)
	}
	square, err := await(ctx, c, id)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(square)
}

// submit enqueues a job. A retry with the same ID, within the topic's duplicate-window, enqueues nothing.
func submit(ctx context.Context, c *client.Client, id, input string) error {
	_, err := c.Produce(ctx, "requests", record.Record{Key: []byte(id), Value: []byte(input), Headers: []record.Header{record.MessageID(id)}})
	return err
}

// await waits for the result of a job, until ctx is done.
func await(ctx context.Context, c *client.Client, id string) (int64, error) {
	for ctx.Err() == nil {
		// Retained starts with the current value, so a result that was stored before the watch is not missed.
		for change, err := range c.Cache("results").Watch(ctx, client.WatchConfig{Key: []byte(id), Retained: true}) {
			if _, gap := errors.AsType[*client.GapError](err); gap {
				break // a new watch reads the current value
			}
			if err != nil {
				return 0, err
			}
			if change.Kind == client.ValuePut {
				return decode(change.Item.Value)
			}
		}
	}
	return 0, ctx.Err()
}

func decode(stored []byte) (int64, error) {
	var r result
	if err := json.Unmarshal(stored, &r); err != nil {
		return 0, err
	}
	if r.Error != "" {
		return 0, errors.New(r.Error)
	}
	return r.Value, nil
}

// work squares numbers until ctx is done.
func work(ctx context.Context, c *client.Client) error {
	return c.Queue("requests", "squares").Process(ctx, func(_ context.Context, job client.Job) error {
		// Returning an error would retry the job and keep the caller waiting, so a permanent failure is a result too.
		r := result{Error: fmt.Sprintf("%.20q is not a 32-bit integer", job.Value)}
		if n, err := strconv.ParseInt(string(job.Value), 10, 32); err == nil {
			r = result{Value: n * n}
		}
		stored, err := json.Marshal(r)
		if err != nil {
			return err
		}
		job.Tx.Put("results", job.Key, stored, client.TTL(resultTTL))
		return nil
	})
}
