// Periodic enqueues one job per period, however many copies of it run.
//
//	quire topic create schedules --type cache
//	quire topic create reports
//	go run ./periodic
//
// A cache key holds the end of the last period that was enqueued. A scheduler advances that key and appends the job in
// one conditional transaction, so only one scheduler succeeds, and none has to be elected.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const retryDelay = time.Second

// A period is the value of a job. Each starts where the previous one ended. After all schedulers were down, one job
// covers all the missed time.
type period struct {
	From, To time.Time
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := client.Dial(ctx, os.Getenv("QUIRE_ADDR"))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	schedule(ctx, c, "reports", time.Minute)
}

// schedule appends a job to the topic at each multiple of interval, until ctx is done.
func schedule(ctx context.Context, c *client.Client, topic string, interval time.Duration) {
	for ctx.Err() == nil {
		due := time.Now().UTC().Truncate(interval)
		err := fire(ctx, c, topic, period{From: due.Add(-interval), To: due})
		pause := time.Until(due.Add(interval))
		if err != nil && ctx.Err() == nil {
			log.Printf("schedule %s: %v", topic, err)
			pause = retryDelay
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// fire appends a job that ends at p.To, unless an earlier call has covered that time. It is safe to repeat.
func fire(ctx context.Context, c *client.Client, topic string, p period) error {
	key := []byte(topic)
	last, found, err := c.Cache("schedules").Get(ctx, key)
	if err != nil {
		return err
	}
	unchanged := client.IfAbsent()
	if found {
		unchanged = client.IfVersion(last.Version)
		if err := p.From.UnmarshalText(last.Value); err != nil {
			return fmt.Errorf("read the end of the last period: %w", err)
		}
	}
	if !p.To.After(p.From) {
		return nil
	}
	job, err := json.Marshal(p)
	if err != nil {
		return err
	}
	var tx client.Tx
	tx.Put("schedules", key, []byte(p.To.Format(time.RFC3339Nano)), unchanged)
	tx.Append(topic, record.Record{Key: key, Value: job})
	// The condition prevents duplicates, and unlike a message ID it never expires. Any new ID will do.
	_, err = c.Commit(ctx, &tx, rand.Text())
	if status.CodeOf(err) == status.ConditionFailed {
		return fire(ctx, c, topic, p) // another scheduler was faster, but perhaps with an earlier period
	}
	return err
}
