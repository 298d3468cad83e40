package bench

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// VnodeTimes reports request latencies while topics are created and deleted: first with one vnode (catalog
// shard), and then while the catalog is split into sixteen.
type VnodeTimes struct {
	Before  VnodePhase `json:"with_one_vnode"`
	Growing VnodePhase `json:"while_vnodes_grow"`
	// Growth is the duration of the request that splits the catalog into more shards.
	Growth float64 `json:"growth_us"`
}

// VnodePhase holds the request latencies measured either before or during the splitting of the catalog.
type VnodePhase struct {
	Produce Quantiles `json:"produce"`
	Fetch   Quantiles `json:"fetch"`
	Create  Quantiles `json:"create"`
}

const (
	// grownVnodes is the number of shards into which the benchmark splits the catalog.
	grownVnodes = 16
	// usedTopics is the number of topics under load, each written and read by one goroutine.
	usedTopics = 8
)

// vnodes measures how splitting the catalog affects clients.
func (r *run) vnodes(ctx context.Context) (err error) {
	times := &VnodeTimes{}
	r.progressf("writing, reading and creating topics")
	for range 2 { // the first iteration is a warm-up
		if times.Before, err = r.vnodePhase(ctx, func() error { return nil }); err != nil {
			return err
		}
	}
	r.progressf("repeating while the catalog grows to %d vnodes", grownVnodes)
	times.Growing, err = r.vnodePhase(ctx, func() error {
		began := time.Now()
		defer func() { times.Growth = micros(time.Since(began)) }()
		return r.clients[0].Admin().GrowVnodes(ctx, grownVnodes)
	})
	r.result.VnodeTimes, r.result.Verified = times, err == nil
	r.result.Latency, r.result.Quantiles = "per append while the vnodes grow", times.Growing.Produce
	return err
}

// vnodePhase runs the load for Duration, or until f returns if that takes longer.
func (r *run) vnodePhase(ctx context.Context, f func() error) (VnodePhase, error) {
	produce, fetch, create := NewLatencies(), NewLatencies(), NewLatencies()
	var over atomic.Bool
	var records atomic.Uint64
	began := time.Now()
	load, ctx := errgroup.WithContext(ctx)
	for i, name := range r.names[:usedTopics] {
		load.Go(func() error {
			c, value := r.clients[i%len(r.clients)], make([]byte, r.Payload)
			got, err := c.Fetch(ctx, name, client.FromEnd())
			for err == nil && !over.Load() {
				key, sent := strconv.AppendUint(nil, records.Add(1), 10), time.Now()
				if _, err = c.Produce(ctx, name, record.Record{Key: key, Value: value}); err != nil {
					break
				}
				acked := time.Now()
				got, err = c.Fetch(ctx, name, client.FromCursor(got.Cursor))
				produce.Add(i, acked.Sub(sent))
				fetch.Add(i, time.Since(acked))
				if err == nil && (len(got.Records) != 1 || !bytes.Equal(got.Records[0].Key, key)) {
					err = status.New(status.DataCorrupt,
						"topic %s returned %d records, want exactly the one that was appended", name, len(got.Records))
				}
			}
			return err
		})
	}
	load.Go(func() (err error) {
		for i := 0; err == nil && !over.Load(); i++ {
			name, sent := fmt.Sprint(r.names[0], "-", i), time.Now()
			if _, err = r.clients[0].Admin().CreateTopic(ctx, name, client.TopicConfig{}); err == nil {
				create.Add(0, time.Since(sent))
				err = r.clients[0].Admin().DeleteTopic(ctx, name)
			}
		}
		return err
	})
	load.Go(func() error {
		defer over.Store(true)
		err := f()
		tasks.Pause(ctx, r.Duration-time.Since(began))
		return err
	})
	err := load.Wait()
	r.count(records.Load(), time.Since(began))
	return VnodePhase{produce.Quantiles(), fetch.Quantiles(), create.Quantiles()}, err
}
