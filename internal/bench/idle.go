package bench

import (
	"context"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// TopicsTimes are what requests and starts take where there are many topics.
type TopicsTimes struct {
	CreateP99   float64 `json:"create_p99_us"`
	DescribeP99 float64 `json:"describe_p99_us"`
	ListP99     float64 `json:"list_page_p99_us"`
	// Idle is what part of a core the broker takes while nobody uses the topics.
	Idle float64 `json:"idle_cores"`
	// BusyMemory is what it has resident when all were just written.
	BusyMemory uint64 `json:"memory_after_work_bytes"`
	// StartMemory is what it has resident after a start.
	StartMemory uint64 `json:"memory_after_start_bytes"`
	// Stopped and Killed are how long a start takes after a stop and after kill -9.
	Stopped float64 `json:"start_after_stop_us"`
	Killed  float64 `json:"start_after_kill_us"`
}

// topicProbes is how many requests of each kind are timed, idleFor how long the broker is watched at rest.
const (
	topicProbes = 1000
	idleFor     = 5 * time.Second
)

// idleTopics writes a record to each of many topics, and measures what they cost from then on.
func (r *run) idleTopics(ctx context.Context) error {
	r.tell("writing a record to each")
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
	busy, err := scrape(ctx, r.meters)
	if err != nil {
		return err
	}
	times.BusyMemory = uint64(busy[meterMemory])
	tasks.Pause(ctx, 2*idleFor) // until it has come to rest
	if err := r.probeTopics(ctx, times); err != nil {
		return err
	}
	r.tell("waiting")
	before, err := scrape(ctx, r.meters)
	if err != nil {
		return err
	}
	if tasks.Pause(ctx, idleFor); ctx.Err() != nil {
		return context.Cause(ctx)
	}
	after, err := scrape(ctx, r.meters)
	if err != nil {
		return err
	}
	idle := usage{before: before, after: after}
	times.Idle = idle.cpu().Seconds() / idleFor.Seconds()
	r.result.TopicsTimes = times
	r.result.Latency, r.result.Quantiles = "from sending a topic's first record to its acknowledgement, 64 at a time", first.Quantiles()
	r.count(uint64(len(r.names)), took)
	r.result.spent(idle, 0, false)
	return r.restartTopics(ctx, times)
}

// probeTopics times requests, one after the other.
func (r *run) probeTopics(ctx context.Context, times *TopicsTimes) error {
	c := r.clients[0]
	for _, probe := range []struct {
		what string
		p99  *float64
		ask  func(name string) error
	}{
		{"descriptions", &times.DescribeP99, func(name string) error {
			_, err := c.DescribeTopic(ctx, name)
			return err
		}},
		{"pages of a listing", &times.ListP99, func(string) error {
			for _, err := range c.Topics(ctx) {
				return err // the first one comes with its page
			}
			return nil
		}},
		{"creations", &times.CreateP99, func(name string) error {
			_, err := c.CreateTopic(ctx, name+"-more", client.TopicConfig{Settings: map[string]string{"fsync": r.Fsync}})
			return err
		}},
	} {
		r.tell("timing %s", probe.what)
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

// restartTopics starts the broker after a stop, and after a kill.
func (r *run) restartTopics(ctx context.Context, times *TopicsTimes) error {
	r.tell("starting again after a stop, then after kill -9")
	r.disconnect()
	if err := r.stop(); err != nil {
		return err
	}
	if err := r.start(ctx); err != nil {
		return err
	}
	times.Stopped = micros(r.broker.Recovery)
	now, err := scrape(ctx, r.meters)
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
	got, err := r.clients[0].Fetch(ctx, last, client.Start())
	if err == nil && len(got.Records) != 1 {
		err = status.New(status.DataCorrupt, "topic %s has %d records after the starts", last, len(got.Records))
	}
	return err
}
