package bench

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// recovery kills a broker under write load and measures its restart: the time until it is ready, and until the
// first record is fetched.
func (r *run) recovery(ctx context.Context) error {
	if err := r.writeUntilKilled(ctx); err != nil {
		return err
	}
	r.disconnect()
	unknown, _ := r.ledger.Errors()
	times := &RecoveryTimes{Acknowledged: r.ledger.Acked(), Unknown: unknown}
	if r.Cold {
		r.progressf("dropping the data from the page cache")
		if err := dropCache(r.data); err != nil {
			return err
		}
	}
	r.progressf("restarting the broker")
	if err := r.start(ctx); err != nil {
		return err
	}
	first, err := r.clients[0].Fetch(ctx, r.names[0], client.FromStart(), client.FetchMaxRecords(1))
	took := time.Since(r.broker.Launched)
	if err != nil {
		return err
	}
	if len(first.Records) == 0 && times.Acknowledged > 0 {
		return status.New(status.DataCorrupt, "the first topic is empty after the restart")
	}
	now, err := scrape(ctx, r.metricsAddrs)
	if err != nil {
		return err
	}
	times.Ready, times.First = micros(r.broker.Recovery), micros(took)
	times.Replay = now["quire_recovery_seconds"] * 1e6
	us := micros(took)
	r.result.Latency = "from process start to the first fetched record, measured once"
	r.result.Quantiles = Quantiles{us, us, us, us}
	r.result.RecoveryTimes = times
	r.count(times.Acknowledged, took)
	r.result.setUsage(usage{before: metricValues{}, after: now}, 0, false)
	return r.verifyRecovered(ctx)
}

// verifyRecovered verifies all records and counts the unacknowledged ones that survived.
func (r *run) verifyRecovered(ctx context.Context) error {
	if !r.Verify {
		return nil
	}
	there, err := r.verify(ctx)
	if err == nil {
		r.result.UnknownThere = there - r.result.Acknowledged
	}
	return err
}

// writeUntilKilled runs the write load and kills the broker, with writes in flight, once enough records have
// been sent.
func (r *run) writeUntilKilled(ctx context.Context) error {
	enough := r.Records
	r.progressf("writing %d records, then kill -9", enough)
	writing, giveUp := context.WithCancel(ctx)
	defer giveUp()
	killed := false
	var killing sync.WaitGroup
	killing.Go(func() {
		ticks := time.NewTicker(time.Millisecond)
		defer ticks.Stop()
		for r.ledger.total() < enough {
			select {
			case <-ticks.C:
			case <-writing.Done():
				return
			}
		}
		r.broker.Kill()
		killed = true
		giveUp()
	})
	_, err := (&load{run: r, times: NewLatencies()}).write(writing)
	giveUp()
	killing.Wait()
	if killed {
		return ctx.Err()
	}
	if n, first := r.ledger.Errors(); n > 0 {
		return first
	}
	return err
}
