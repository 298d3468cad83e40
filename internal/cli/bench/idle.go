package bench

import (
	"context"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// TopicsTimes reports request latency, idle cost and startup time for a broker with many topics.
type TopicsTimes struct {
	CreateP99   float64 `json:"create_p99_us"`
	DescribeP99 float64 `json:"describe_p99_us"`
	ListP99     float64 `json:"list_page_p99_us"`
	// Idle is the broker's CPU usage, in cores, while the topics are unused.
	Idle float64 `json:"idle_cores"`
	// BusyMemory is the resident memory just after all topics were written.
	BusyMemory uint64 `json:"memory_after_work_bytes"`
	// StartMemory is the resident memory after a restart.
	StartMemory uint64 `json:"memory_after_start_bytes"`
	// Stopped and Killed are the startup times after a clean stop and after kill -9.
	Stopped float64 `json:"start_after_stop_us"`
	Killed  float64 `json:"start_after_kill_us"`
}

// topicProbes is the number of timed requests of each kind. idleFor is how long idle CPU usage is measured.
const (
	topicProbes = 1000
	idleFor     = 5 * time.Second
)

// idleTopics writes one record to each of many topics, and then measures their cost while idle.
func (r *run) idleTopics(ctx context.Context) error {
	r.progressf("writing one record to each topic")
	began, value, first := time.Now(), make([]byte, r.Payload), NewLatencies()
	write := func(ctx context.Context, name string) error {
		sent := time.Now()
		_, err := r.clients[0].Produce(ctx, name, record.Record{Value: value})
		first.Add(0, time.Since(sent))
		return err
	}
	if err := r.eachTopic(ctx, write); err != nil {
		return err
	}
	took, times := time.Since(began), &TopicsTimes{}
	busy, err := scrape(ctx, r.metricsAddrs)
	if err != nil {
		return err
	}
	times.BusyMemory = uint64(busy[meterMemory])
	tasks.Pause(ctx, 2*idleFor) // let the broker become idle
	if err := r.probeTopics(ctx, times); err != nil {
		return err
	}
	r.progressf("waiting")
	before, err := scrape(ctx, r.metricsAddrs)
	if err != nil {
		return err
	}
	if tasks.Pause(ctx, idleFor); ctx.Err() != nil {
		return context.Cause(ctx)
	}
	after, err := scrape(ctx, r.metricsAddrs)
	if err != nil {
		return err
	}
	idle := usage{before: before, after: after}
	times.Idle = idle.cpu().Seconds() / idleFor.Seconds()
	r.result.TopicsTimes = times
	r.result.Latency, r.result.Quantiles = "from sending a topic's first record to its acknowledgement, 64 at a time", first.Quantiles()
	r.count(uint64(len(r.names)), took)
	r.result.setUsage(idle, 0, false)
	return r.restartTopics(ctx, times)
}

// probeTopics times sequential describe, list and create requests.
func (r *run) probeTopics(ctx context.Context, times *TopicsTimes) error {
	c := r.clients[0]
	for _, probe := range []struct {
		what string
		p99  *float64
		ask  func(name string) error
	}{
		{"descriptions", &times.DescribeP99, func(name string) error {
			_, err := c.Admin().DescribeTopic(ctx, name)
			return err
		}},
		{"list pages", &times.ListP99, func(string) error {
			for _, err := range c.Admin().Topics(ctx) {
				return err // stop after one topic, which already required fetching a whole page
			}
			return nil
		}},
		{"creations", &times.CreateP99, func(name string) error {
			_, err := c.Admin().CreateTopic(ctx, name+"-more", client.TopicConfig{Settings: map[string]string{"fsync": r.Fsync}})
			return err
		}},
	} {
		r.progressf("timing %s", probe.what)
		l := NewLatencies()
		for i := range topicProbes {
			began := time.Now()
			if err := probe.ask(r.names[i*len(r.names)/topicProbes]); err != nil {
				return err
			}
			l.Add(0, time.Since(began))
		}
		*probe.p99 = l.Quantiles().P99
	}
	return nil
}

// restartTopics measures the startup time after a clean stop and after a kill.
func (r *run) restartTopics(ctx context.Context, times *TopicsTimes) error {
	r.progressf("restarting after a clean stop, then after kill -9")
	r.disconnect()
	if err := r.stop(); err != nil {
		return err
	}
	if err := r.start(ctx); err != nil {
		return err
	}
	times.Stopped = micros(r.broker.Recovery)
	now, err := scrape(ctx, r.metricsAddrs)
	if err != nil {
		return err
	}
	times.StartMemory = uint64(now[meterMemory])
	r.broker.Kill()
	r.disconnect()
	if err := r.start(ctx); err != nil {
		return err
	}
	times.Killed = micros(r.broker.Recovery)
	last := r.names[len(r.names)-1]
	got, err := r.clients[0].Fetch(ctx, last, client.FromStart())
	if err == nil && len(got.Records) != 1 {
		err = status.New(status.DataCorrupt, "topic %s has %d records after the restarts, want 1", last, len(got.Records))
	}
	return err
}
