package main

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/internal/cli/bench"
)

const (
	steadyProducers = 4
	// latencyTarget is the highest ratio of the producers' p99 with background work to that without.
	latencyTarget = 2
)

// period is the time from one event to another.
type period struct{ from, to time.Time }

func periodSince(from time.Time) period { return period{from, time.Now()} }

func (p period) length() time.Duration { return p.to.Sub(p.from) }

// p99 returns the 99th percentile of the writes that were in flight during p, in microseconds.
func (p period) p99(writes []period) float64 {
	latencies := bench.NewLatencies()
	for _, w := range writes {
		if w.to.After(p.from) && w.from.Before(p.to) {
			latencies.Add(0, w.length())
		}
	}
	return latencies.Quantiles().P99
}

// produceDuring writes records at a fixed rate until work returns. It does not wait for acknowledgements, so a stall counts for every
// record that it delays.
func (l *updateLog) produceDuring(ctx context.Context, rate int, work func() error) (writes []period, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var producers [steadyProducers]*kafkaLog
	for i := range producers {
		if producers[i], err = l.dial(ctx, kgo.ProducerLinger(0)); err == nil {
			err = producers[i].client.ProduceSync(ctx, l.extraRecord(i)).FirstErr()
		}
		if err != nil {
			return nil, err
		}
	}
	var mu sync.Mutex
	var pending sync.WaitGroup
	working, stop := context.WithCancel(ctx)
	pending.Go(func() {
		start, interval := time.Now(), time.Second/time.Duration(rate)
		for i := 0; sleep(working, time.Duration(i)*interval-time.Since(start)) == nil; i++ {
			p, sent := producers[i%len(producers)], time.Now()
			pending.Add(1)
			p.client.Produce(ctx, l.extraRecord(i), func(r *kgo.Record, err error) {
				defer pending.Done()
				p.done(r, err)
				mu.Lock()
				defer mu.Unlock()
				writes = append(writes, periodSince(sent))
			})
		}
	})
	err = work()
	stop()
	pending.Wait()
	for _, p := range producers {
		err = errors.Join(err, p.flush(ctx))
	}
	return writes, err
}

// p99s returns the p99 of steady producers before work starts, followed by that in each period that work returns.
func (f *forgetRun) p99s(ctx context.Context, l *updateLog, work func() ([]period, error)) (micros []float64, err error) {
	syscall.Sync()
	var periods []period
	writes, err := l.produceDuring(ctx, f.rate, func() error {
		warmed := time.Now().Add(f.duration / 4)
		if err := sleep(ctx, time.Until(warmed)+f.duration); err != nil {
			return err
		}
		periods = append(periods, periodSince(warmed))
		busy, err := work()
		periods = append(periods, busy...)
		return err
	})
	if err != nil {
		return nil, err
	}
	var seconds []float64
	for _, p := range periods {
		micros, seconds = append(micros, p.p99(writes)), append(seconds, p.length().Seconds())
	}
	f.logf("p99 on %s, before and during the work: %.0f µs, over %.1f s", l.brokers[0].name, micros, seconds)
	return micros, nil
}

// latencyRows returns a row for each binary and named period, given the results of p99s by binary and round.
func latencyRows(results [][][]float64, names ...string) (rows []targetRow) {
	for n, name := range names {
		for i, rounds := range results {
			var runs pairedRuns
			for _, micros := range rounds {
				runs.measured, runs.baseline = append(runs.measured, micros[1+n]), append(runs.baseline, micros[0])
			}
			rows = append(rows, targetRow{atMost(name, " µs", latencyTarget), binaryLabel(i), runs})
		}
	}
	return rows
}

// latencyDuringCompaction loads the logs of all rounds first, so that they wait out the grace together.
func (f *forgetRun) latencyDuringCompaction(ctx context.Context, brokers deployments) ([]targetRow, error) {
	type sealedLog struct {
		*updateLog
		compacted func() error
		due       time.Time
	}
	logs, err := alternate(f.alternations, len(brokers), func(i int) (sealedLog, error) {
		l, compacted, err := f.loadSealed(ctx, brokers[i], f.logRecords)
		return sealedLog{l, compacted, time.Now().Add(compactionGrace)}, err
	})
	if err != nil {
		return nil, err
	}
	results, err := alternate(f.alternations, len(brokers), func(i int) ([]float64, error) {
		l := logs[i][0]
		logs[i] = logs[i][1:]
		if err := sleep(ctx, time.Until(l.due)-f.duration); err != nil {
			return nil, err
		}
		micros, err := f.p99s(ctx, l.updateLog, func() ([]period, error) {
			start, err := l.startCompaction(ctx)
			if err == nil {
				err = poll(ctx, l.compacted)
			}
			return []period{periodSince(start)}, err
		})
		if err != nil {
			return nil, err
		}
		return micros, l.verifyAndDelete(ctx, f.keys)
	})
	return latencyRows(results, "p99/compaction"), err
}

// startCompaction turns compaction on and waits for Quire to begin. It returns the last time at which the pass had read nothing.
func (l *updateLog) startCompaction(ctx context.Context) (idle time.Time, err error) {
	before, err := l.brokers[0].metric(ctx, readBytesMetric)
	if err != nil {
		return idle, err
	}
	idle = time.Now()
	if err := l.alter(ctx, compactPolicy()); err != nil {
		return idle, err
	}
	err = poll(ctx, func() error {
		read, err := l.brokers[0].metric(ctx, readBytesMetric)
		if err == nil && read == before {
			idle, err = time.Now(), errors.New("the compaction has not started")
		}
		return err
	})
	return idle, err
}

// latencyDuringErasure has a separate row for the sweep of the log, because the later stages mostly wait, which lowers the p99.
func (f *forgetRun) latencyDuringErasure(ctx context.Context, brokers deployments) ([]targetRow, error) {
	results, err := alternate(f.alternations, len(brokers), func(i int) ([]float64, error) {
		l, err := f.loadSpread(ctx, brokers[i])
		if err != nil {
			return nil, err
		}
		micros, err := f.p99s(ctx, l, func() ([]period, error) {
			sweep, whole, err := l.erase(ctx, f.erasedKeys)
			return []period{sweep, whole}, err
		})
		if err != nil {
			return nil, err
		}
		return micros, l.verifyAndDelete(ctx, l.unerasedRecords())
	})
	return latencyRows(results, "p99/erasure: sweep", "p99/erasure: until done"), err
}
