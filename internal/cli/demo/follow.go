package demo

import (
	"context"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// The follow step ends after followRecords records or, on a slow disk, after followTime.
const (
	followRecords = 2_000
	followTime    = 3 * time.Second
)

// follow subscribes at the end of a topic and measures latency while records are produced one at a time.
func (r *run) follow(ctx context.Context) (s Step, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sub, err := r.client.Subscribe(ctx, liveTopic, client.FromEnd())
	if err != nil {
		return s, err
	}
	defer sub.Close()

	arrivals := make(chan arrival, followRecords+1)
	go func() {
		defer close(arrivals)
		for rec, err := range sub.All() {
			arrivals <- arrival{rec, err, time.Now()}
			if err != nil {
				return
			}
		}
	}()

	bar := r.meter("following", followRecords)
	defer bar.End()
	seen := newVerifier(r.quakes)
	var acked, delivered []time.Duration
	for begin := time.Now(); len(acked) < followRecords && time.Since(begin) < followTime; {
		sent := time.Now()
		if _, err := r.client.Produce(ctx, liveTopic, r.quakes.records[len(acked)]); err != nil {
			return s, err
		}
		acked = append(acked, time.Since(sent))
		a, ok := <-arrivals
		if !ok {
			return s, violation("the subscription ended")
		}
		if a.err != nil {
			return s, a.err
		}
		if err := seen.check(a.rec); err != nil {
			return s, err
		}
		delivered = append(delivered, a.at.Sub(sent))
		bar.Set(int64(len(acked)))
	}
	s = Step{Name: "follow", Title: "4  Follow the tail while new records are written one at a time"}
	s.addLine("%s records written and received: none missing, no duplicates", count(seen.read))
	s.addLine("median latency %s to acknowledgement and %s to delivery; p99 delivery %s",
		formatDuration(quantile(acked, 0.5)), formatDuration(quantile(delivered, 0.5)), formatDuration(quantile(delivered, 0.99)))
	s.Facts = map[string]any{
		"records": seen.read, "acknowledged_p50_us": micros(quantile(acked, 0.5)),
		"delivered_p50_us": micros(quantile(delivered, 0.5)), "delivered_p99_us": micros(quantile(delivered, 0.99)),
	}
	return s, nil
}

// arrival is a record or error from the subscription, with the time it was received.
type arrival struct {
	rec record.Record
	err error
	at  time.Time
}
