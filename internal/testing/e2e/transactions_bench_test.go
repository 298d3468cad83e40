//go:build ci

package e2e

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// txRun is one timed run of a worker program, on topics of its own.
type txRun struct {
	c                           *client.Client
	input, cache, counter, copy string
	records                     int
}

// txProgram processes all records of a run. adds is set if it adds to the counter, and copies if it appends.
type txProgram struct {
	run          func(context.Context, *txRun) error
	adds, copies bool
}

// BenchmarkTransactions compares programs that use transactions with their plain counterparts. Each iteration runs
// both, one after the other, on the same brokers. It reports the median rates, and the median and the extremes of
// their ratio. Run it with -benchtime 5x.
func BenchmarkTransactions(b *testing.B) {
	for _, nodes := range []int{1, 3} {
		for _, shape := range []struct {
			name      string
			records   int
			plain, tx txProgram
		}{
			{"jobs/workers=1", 1_000, txProgram{processWithCalls(1), true, true}, txProgram{processWithTx(1), true, true}},
			{"jobs/workers=64", 20_000, txProgram{processWithCalls(64), true, true}, txProgram{processWithTx(64), true, true}},
			{"batches", 200_000, txProgram{run: claimBatches(false)}, txProgram{claimBatches(true), true, true}},
			{"copy", 400_000, txProgram{run: copyWithProducer, copies: true}, txProgram{run: copyWithTx, copies: true}},
		} {
			b.Run(fmt.Sprintf("nodes=%d/%s", nodes, shape.name), func(b *testing.B) {
				cluster := newCluster(b, nodes)
				cluster.status("all nodes", allAlive(nodes))
				c := cluster.dial(cluster.nodes[0])
				var plain, tx, ratios []float64
				for i := 0; b.Loop(); i++ {
					plain = append(plain, measureProgram(b, c, fmt.Sprint("plain", i), shape.records, shape.plain))
					tx = append(tx, measureProgram(b, c, fmt.Sprint("tx", i), shape.records, shape.tx))
					ratios = append(ratios, tx[i]/plain[i])
				}
				median := func(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(median(plain), "plain/s")
				b.ReportMetric(median(tx), "tx/s")
				b.ReportMetric(median(ratios), "ratio")
				b.ReportMetric(slices.Min(ratios), "ratio-min")
				b.ReportMetric(slices.Max(ratios), "ratio-max")
			})
		}
	}
}

// measureProgram loads 256-byte records, runs a program on them, checks its results, and returns its records per second.
func measureProgram(b *testing.B, c *client.Client, name string, records int, program txProgram) float64 {
	ctx := b.Context()
	must := func(err error) {
		if b.Helper(); err != nil {
			b.Fatal(err)
		}
	}
	r := &txRun{c, name + "-in", name + "-cache", name + "-counter", name + "-copy", records}
	for topic, typ := range map[string]string{r.input: "log", r.cache: "cache", r.counter: "counter", r.copy: "log"} {
		_, err := c.Admin().CreateTopic(ctx, topic, client.TopicConfig{Type: typ})
		must(err)
		defer func() { must(c.Admin().DeleteTopic(ctx, topic)) }()
	}
	producer := c.NewProducer(r.input)
	for i := range records {
		must(producer.Send(ctx, record.Record{Key: fmt.Append(nil, "order-", i), Value: fmt.Appendf(nil, "%256d", i)}, nil))
	}
	must(producer.Close(ctx))

	began := time.Now()
	must(program.run(ctx, r))
	took := time.Since(began)

	sum, err := c.Counter(r.counter).Get(ctx, totalKey)
	must(err)
	reading, err := c.Read(ctx, r.copy, client.FromStart())
	must(err)
	copies := 0
	for _, err := range reading.All() {
		must(err)
		copies++
	}
	if program.adds && sum != int64(records) || program.copies && copies != records {
		b.Fatalf("%s: %d records gave the sum %d and %d copies", name, records, sum, copies)
	}
	return float64(records) / took.Seconds()
}

var totalKey, paidStatus = []byte("total"), []byte("paid")

func (r *txRun) addEffects(tx *client.Tx, job *client.Job) {
	tx.Put(r.cache, job.Key, paidStatus)
	tx.Add(r.counter, totalKey, 1)
	tx.Append(r.copy, record.Record{Key: job.Key, Value: job.Value})
}

// process runs Queue.Process until every record is acknowledged.
func (r *txRun) process(ctx context.Context, workers int, handle func(context.Context, *client.Job) error) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var handled atomic.Int64
	return r.c.Queue(r.input, "q").Process(ctx, func(ctx context.Context, job client.Job) error {
		err := handle(ctx, &job)
		if err != nil || handled.Add(1) == int64(r.records) {
			stop()
		}
		return err
	}, client.ProcessWorkers(workers))
}

func processWithCalls(workers int) func(context.Context, *txRun) error {
	return func(ctx context.Context, r *txRun) error {
		return r.process(ctx, workers, func(ctx context.Context, job *client.Job) error {
			_, err := r.c.Cache(r.cache).Put(ctx, job.Key, paidStatus)
			if err == nil {
				_, err = r.c.Counter(r.counter).Add(ctx, totalKey, 1)
			}
			if err == nil {
				_, err = r.c.Produce(ctx, r.copy, record.Record{Key: job.Key, Value: job.Value})
			}
			return err
		})
	}
}

func processWithTx(workers int) func(context.Context, *txRun) error {
	return func(ctx context.Context, r *txRun) error {
		return r.process(ctx, workers, func(_ context.Context, job *client.Job) error {
			r.addEffects(job.Tx, job)
			return nil
		})
	}
}

// claimBatches returns a program in which 8 workers claim 100 jobs at a time, and commit them with effects or only
// acknowledge them.
func claimBatches(effects bool) func(context.Context, *txRun) error {
	return func(ctx context.Context, r *txRun) error {
		q := r.c.Queue(r.input, "q")
		var claimed atomic.Int64
		workers, ctx := errgroup.WithContext(ctx)
		for range 8 {
			workers.Go(func() error {
				var tx client.Tx
				for claimed.Load() < int64(r.records) {
					jobs, err := q.Claim(ctx, 100)
					claimed.Add(int64(len(jobs)))
					tx.Reset()
					receipts := make([]string, len(jobs))
					for i := range jobs {
						if receipts[i] = jobs[i].Receipt; effects {
							r.addEffects(&tx, &jobs[i])
						}
					}
					switch {
					case len(jobs) == 0:
					case effects:
						err = q.Commit(ctx, &tx, receipts...)
					default:
						err = q.Ack(ctx, receipts...)
					}
					if err != nil {
						return err
					}
				}
				return nil
			})
		}
		return workers.Wait()
	}
}

// pollAll passes each batch of one group member to handle, and commits the last one.
func (r *txRun) pollAll(ctx context.Context, handle func(*client.Member, []record.Record) error) error {
	m, err := r.c.Group(r.input, "g").Join(ctx)
	if err != nil {
		return err
	}
	defer m.Close()
	for left := r.records; left > 0; {
		recs, err := m.Poll(ctx)
		if err == nil {
			err = handle(m, recs)
		}
		if err != nil {
			return err
		}
		left -= len(recs)
	}
	return m.Commit(ctx)
}

// copyWithProducer is the loop of docs/use/go.md.
func copyWithProducer(ctx context.Context, r *txRun) error {
	producer := r.c.NewProducer(r.copy)
	defer producer.Close(ctx)
	return r.pollAll(ctx, func(m *client.Member, recs []record.Record) error {
		for i, rec := range recs {
			id := []record.Header{record.MessageID(m.RecordID(i))}
			if err := producer.Send(ctx, record.Record{Key: rec.Key, Value: rec.Value, Headers: id}, nil); err != nil {
				return err
			}
		}
		return producer.Flush(ctx)
	})
}

func copyWithTx(ctx context.Context, r *txRun) error {
	return r.pollAll(ctx, func(m *client.Member, recs []record.Record) error {
		for _, rec := range recs {
			m.Tx().Append(r.copy, record.Record{Key: rec.Key, Value: rec.Value})
		}
		return m.Tx().Err() // a batch that is read again would be counted twice
	})
}
