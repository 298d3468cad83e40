package demo

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/client"
)

// earlyRecords is the number of records read before the splits. The reader resumes from there after the ranges
// have changed.
const earlyRecords = 5_000

// reshape splits a topic twice and merges it once under load, and then resumes reading from a cursor taken
// before the splits.
func (r *run) reshape(ctx context.Context) (s Step, err error) {
	all := r.quakes.records
	bar := r.meter("writing during splits", len(all))
	defer bar.End()
	first := len(all) / 4
	producer := r.client.NewProducer(rangesTopic, client.ProducerBatchRecords(500))
	var acked atomic.Int64
	send := func(from, to int) error {
		for i := from; i < to; i++ {
			if err := producer.Send(ctx, all[i], func(err error) {
				if err == nil {
					bar.Set(acked.Add(1))
				}
			}); err != nil {
				return err
			}
		}
		return producer.Flush(ctx)
	}
	if err := send(0, first); err != nil {
		return s, errors.Join(err, producer.Close(ctx))
	}
	cursor, seen, err := r.readEarly(ctx)
	if err != nil {
		return s, err
	}

	sent := make(chan error, 1)
	go func() { sent <- errors.Join(send(first, len(all)), producer.Close(ctx)) }()
	var pauses []time.Duration
	for _, change := range []func(context.Context) error{
		func(ctx context.Context) error { return r.client.Admin().SplitTopic(ctx, rangesTopic, nil) },
		func(ctx context.Context) error { return r.client.Admin().SplitTopic(ctx, rangesTopic, nil) },
		func(ctx context.Context) error { return r.client.Admin().MergeTopic(ctx, rangesTopic) },
	} {
		began := time.Now()
		if err := change(ctx); err != nil {
			return s, errors.Join(err, <-sent)
		}
		pauses = append(pauses, time.Since(began))
	}
	if err := <-sent; err != nil {
		return s, err
	}
	reading, err := r.client.Read(ctx, rangesTopic, client.FromCursor(cursor))
	if err != nil {
		return s, err
	}
	for rec, err := range reading.All() {
		if err != nil {
			return s, err
		}
		if err := seen.check(rec); err != nil {
			return s, err
		}
	}
	if seen.read != len(all) {
		return s, violation("read %d records across the splits, want %d", seen.read, len(all))
	}
	s = Step{Name: "reshape", Title: "6  Split the topic twice and merge it once, during writes"}
	s.addLine("the splits took %s and %s, the merge %s; no write failed", formatDuration(pauses[0]), formatDuration(pauses[1]), formatDuration(pauses[2]))
	s.addLine("a cursor saved after %s records is still valid: %s more, each once, in order per key",
		count(earlyRecords), count(len(all)-earlyRecords))
	s.Facts = map[string]any{
		"records": len(all), "split_us": []int64{micros(pauses[0]), micros(pauses[1])}, "merge_us": micros(pauses[2]),
	}
	return s, nil
}

// readEarly reads the first earlyRecords records and returns the cursor after them.
func (r *run) readEarly(ctx context.Context) (string, *verifier, error) {
	reading, err := r.client.Read(ctx, rangesTopic, client.FromStart())
	if err != nil {
		return "", nil, err
	}
	seen := newVerifier(r.quakes)
	for rec, err := range reading.All() {
		if err != nil {
			return "", nil, err
		}
		if err := seen.check(rec); err != nil {
			return "", nil, err
		}
		if seen.read == earlyRecords {
			break
		}
	}
	return reading.Cursor(), seen, nil
}
