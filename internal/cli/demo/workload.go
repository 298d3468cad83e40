package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// The live demo's topics and readers, in addition to mainTopic, latestTopic and classesTopic.
const (
	alertsTopic = "alerts"
	notifyQueue = "notify"
	fastGroup   = "maps"
	slowGroup   = "archive"
)

const (
	// The write rate moves between minRate and maxRate records per second, once per ratePeriod. The peak is several
	// times the topic's split-rate.
	minRate, maxRate = 500, 1500
	ratePeriod       = 80 * time.Second
	writeInterval    = 200 * time.Millisecond
	// slowRate is the number of records per second that the slow group reads. It is above the average write rate and
	// below the peak, so the lag grows and shrinks again.
	slowRate = 1050
	// The broker merges ranges only after five quiet minutes, so the demo requests a merge at this interval.
	mergeInterval = 25 * time.Second
	// maxDeadLetters is the number of dead letters at which the workers stop failing.
	maxDeadLetters = 500
	// retryInterval is the pause before a failed workload task is restarted.
	retryInterval = 5 * time.Second
)

// workload replays the earthquakes in a loop. Its rate, and the size of its topics, are bounded.
type workload struct {
	client    *client.Client
	events    []event
	onProblem func(error)
}

func (w *workload) createTopics(ctx context.Context) error {
	bounded := map[string]string{"segment-bytes": "4MiB", "retention-bytes": "128MiB"}
	splitting := maps.Clone(bounded)
	splitting["split-rate"] = "64KiB"
	for name, cfg := range map[string]client.TopicConfig{
		mainTopic:    {Settings: splitting},
		alertsTopic:  {Settings: bounded},
		latestTopic:  {Type: client.TopicCache, Settings: bounded},
		classesTopic: {Type: client.TopicCounter, Settings: map[string]string{"segment-bytes": "4MiB"}},
	} {
		if _, err := w.client.Admin().CreateTopic(ctx, name, cfg); err != nil {
			return fmt.Errorf("create topic %s: %w", name, err)
		}
	}
	return nil
}

// run runs all parts of the workload until ctx is canceled, and then closes the client.
func (w *workload) run(ctx context.Context) {
	var all sync.WaitGroup
	for name, part := range map[string]func(context.Context) error{
		"write earthquakes": w.writeEvents,
		"write alerts":      w.writeAlerts,
		"merge ranges":      w.mergeRanges,
		"send alerts":       w.sendAlerts,
		"read as maps-1":    w.member(fastGroup, "maps-1", 10*maxRate),
		"read as maps-2":    w.member(fastGroup, "maps-2", 10*maxRate),
		"read as archive-1": w.member(slowGroup, "archive-1", slowRate),
	} {
		all.Go(func() { w.keepRunning(ctx, name, part) })
	}
	all.Wait()
	_ = w.client.Close()
}

// keepRunning runs one task of the workload and restarts it after each failure. It reports each error, unless
// it is the same as the previous one.
func (w *workload) keepRunning(ctx context.Context, name string, part func(context.Context) error) {
	for previous := ""; ; {
		if err := part(ctx); err != nil && ctx.Err() == nil && err.Error() != previous {
			previous = err.Error()
			w.onProblem(fmt.Errorf("%s: %w", name, err))
		}
		if pause(ctx, retryInterval) != nil {
			return
		}
	}
}

// writeRate returns the records per second at a time since the start. It begins near the peak, so that the topic
// splits early.
func writeRate(elapsed time.Duration) float64 {
	phase := 2 * math.Pi * float64(elapsed-ratePeriod/4) / float64(ratePeriod)
	return minRate + (maxRate-minRate)*(1+math.Cos(phase))/2
}

// writeEvents writes the earthquakes, and updates the cache and the counters with some of them.
func (w *workload) writeEvents(ctx context.Context) error {
	started, next := time.Now(), 0
	return every(ctx, writeInterval, func() error {
		batch := make([]record.Record, int(writeRate(time.Since(started))*writeInterval.Seconds()))
		var e *event
		for i := range batch {
			e, next = &w.events[next], (next+1)%len(w.events)
			batch[i] = e.record(e.Network)
		}
		_, writeErr := w.client.Produce(ctx, mainTopic, batch...)
		_, putErr := w.client.Cache(latestTopic).Put(ctx, []byte(e.Network), e.encoded)
		_, addErr := w.client.Counter(classesTopic).Add(ctx, []byte(e.class()), 1)
		return errors.Join(writeErr, putErr, addErr)
	})
}

// writeAlerts writes a job for each strong earthquake. Every tenth job is delayed.
func (w *workload) writeAlerts(ctx context.Context) error {
	next := 0
	return every(ctx, 500*time.Millisecond, func() error {
		var batch []record.Record
		for ; len(batch) < 10; next = (next + 1) % len(w.events) {
			if e := &w.events[next]; e.Magnitude >= 4.5 {
				batch = append(batch, e.record(e.ID))
			}
		}
		batch[0].NotBefore = time.Now().Add(20 * time.Second)
		_, err := w.client.Produce(ctx, alertsTopic, batch...)
		return err
	})
}

// sendAlerts is a queue worker. It holds each claim for a moment, so that leases are visible, and rejects some jobs.
func (w *workload) sendAlerts(ctx context.Context) error {
	queue := w.client.Queue(alertsTopic, notifyQueue)
	for {
		jobs, err := queue.Claim(ctx, 20, client.ClaimMaxWait(time.Second))
		if err == nil {
			err = pause(ctx, 600*time.Millisecond)
		}
		if err != nil {
			return err
		}
		state, err := queue.Describe(ctx)
		if err != nil {
			return err
		}
		var sent []string
		for _, job := range jobs {
			var e event
			switch invalid := json.Unmarshal(job.Value, &e); {
			case invalid != nil: // a user may have written this record from the console
				err = errors.Join(err, job.Reject(ctx, "the value is not an earthquake in JSON"))
			case e.failure() != "" && state.Dead < maxDeadLetters:
				err = errors.Join(err, job.Reject(ctx, e.failure()))
			default:
				sent = append(sent, job.Receipt)
			}
		}
		if len(sent) > 0 {
			err = errors.Join(err, queue.Ack(ctx, sent...))
		}
		if err != nil {
			return err
		}
	}
}

// member returns a workload task that joins a consumer group and reads at most perSecond records per second.
func (w *workload) member(group, name string, perSecond int) func(context.Context) error {
	return func(ctx context.Context) error {
		m, err := w.client.Group(mainTopic, group).Join(ctx, client.MemberName(name))
		if err != nil {
			return err
		}
		for err == nil {
			var recs []record.Record
			began := time.Now()
			if recs, err = m.PollMax(ctx, perSecond/4); err == nil {
				err = pause(ctx, time.Duration(len(recs))*time.Second/time.Duration(perSecond)-time.Since(began))
			}
		}
		return errors.Join(err, m.Close())
	}
}

// mergeRanges merges two ranges at each interval if the topic has enough of them. The load splits them again.
func (w *workload) mergeRanges(ctx context.Context) error {
	return every(ctx, mergeInterval, func() error {
		d, err := w.client.Admin().DescribeTopic(ctx, mainTopic)
		if err != nil {
			return err
		}
		active := 0
		for _, r := range d.Ranges {
			if len(r.Children) == 0 {
				active++
			}
		}
		if active < 3 {
			return nil
		}
		return w.client.Admin().MergeTopic(ctx, mainTopic)
	})
}

// every calls step at each interval until it fails or ctx is canceled.
func every(ctx context.Context, interval time.Duration, step func() error) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
			if err := step(); err != nil {
				return err
			}
		}
	}
}

// pause waits for d, or returns the error of ctx if it is canceled first.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
