package coordinator

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/backlog"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	brokermetrics "github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/ownership"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

const (
	// maxMeasuredReaders limits the number of groups, and the number of queues, for which a broker exports
	// metrics.
	maxMeasuredReaders = 1000
	// measureConcurrency is the number of topics measured at once, so that an unavailable one does not hide the others.
	measureConcurrency = 16
)

// backlogSource measures the groups and queues that this broker is responsible for. It reads the stored states, so it
// also covers those without active consumers, whose backlog matters most.
type backlogSource struct {
	c *Coordinator
	// These maps hold the descriptors of Prometheus metrics with one variant for consumer groups and one for queues.
	backlog, age, paused, missed, retention map[directory.Kind]*prometheus.Desc
	dead, unmeasured                        *prometheus.Desc
	// These describe the fields of a queue's counts.
	ready, leased, delayed, retrying, blocked, estimated *prometheus.Desc
}

func newBacklogCollector(c *Coordinator) prometheus.Collector {
	var all []*prometheus.Desc
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		all = append(all, prometheus.NewDesc(name, help, labels, nil))
		return all[len(all)-1]
	}
	b := &backlogSource{
		c: c,
		backlog: map[directory.Kind]*prometheus.Desc{
			directory.Group: desc("quire_group_lag_records", "Number of records that the consumer group has not yet committed.", "topic", "group"),
			directory.Queue: desc("quire_queue_unsettled_records",
				"Number of records in the queue that have not yet been acknowledged or dead-lettered.", "topic", "queue"),
		},
		age: map[directory.Kind]*prometheus.Desc{
			directory.Group: desc("quire_group_oldest_record_age_seconds",
				"Age of the oldest record that the consumer group has not yet committed, in seconds, or 0 if there is none.", "topic", "group"),
			directory.Queue: desc("quire_queue_oldest_record_age_seconds",
				"Time since the queue's longest-waiting ready or leased record was due, in seconds, or 0 if there is none.",
				"topic", "queue"),
		},
		paused: map[directory.Kind]*prometheus.Desc{
			directory.Group: desc("quire_group_paused", "1 if the consumer group is paused, otherwise 0.", "topic", "group"),
			directory.Queue: desc("quire_queue_paused", "1 if the queue is paused, otherwise 0.", "topic", "queue"),
		},
		missed: map[directory.Kind]*prometheus.Desc{
			directory.Group: desc("quire_group_missed_records",
				"Number of removed records after the consumer group's position. The cause is retention, which includes trims, or compaction.",
				"topic", "group", "cause"),
			directory.Queue: desc("quire_queue_missed_records",
				"Number of records that were removed before the queue finished them, since the count was last cleared. "+
					"The cause is retention, which includes trims, or compaction.", "topic", "queue", "cause"),
		},
		retention: map[directory.Kind]*prometheus.Desc{
			directory.Group: desc("quire_group_retention_used_ratio",
				"Fraction of the topic's retention that the consumer group's backlog has used. At 1, its records may be deleted.", "topic", "group"),
			directory.Queue: desc("quire_queue_retention_used_ratio",
				"Fraction of the topic's retention that the queue's backlog has used. At 1, its jobs may be deleted.", "topic", "queue"),
		},
		ready:    desc("quire_queue_ready_records", "Number of records in the queue that are due and wait for a consumer.", "topic", "queue"),
		leased:   desc("quire_queue_leased_records", "Number of records in the queue that are leased to consumers.", "topic", "queue"),
		delayed:  desc("quire_queue_delayed_records", "Number of records in the queue that are not yet due, and have not failed.", "topic", "queue"),
		retrying: desc("quire_queue_retrying_records", "Number of records in the queue that have failed and wait for a retry.", "topic", "queue"),
		blocked:  desc("quire_queue_blocked_records", "Number of records in the queue that wait for an earlier record of their key.", "topic", "queue"),
		estimated: desc("quire_queue_counts_estimated",
			"1 if the queue's age or its numbers of ready, leased, delayed, retrying and blocked records are estimates, otherwise 0.", "topic", "queue"),
		dead: desc("quire_queue_dead_letters", "Number of dead letters in the queue.", "topic", "queue"),
		unmeasured: desc("quire_readers_unmeasured",
			"Number of groups and queues without metrics because this broker has more than 1,000 of either."),
	}
	return brokermetrics.NewSampler(brokermetrics.Source{
		Name: "readers", Descs: all, Measure: b.measure, Log: c.env.Log,
		Spawn: func(f func(context.Context)) bool { return c.env.Go(func() { f(c.env.Ctx) }) },
	})
}

// storedReader is the stored position of one group or queue.
type storedReader struct {
	kind directory.Kind
	name string
	key  []byte
	backlog.Position
}

// measure implements metrics.Source.Measure. It batches the readers by topic, so that each topic's end is looked up
// once.
func (b *backlogSource) measure(ctx context.Context, s *brokermetrics.Sample) error {
	if !b.c.b.HasStateStore(statestore.Readers) {
		return nil
	}
	byTopic := map[ident.TopicID][]storedReader{}
	groupsOver, groupErr := b.scan(ctx, directory.Group, byTopic)
	queuesOver, queueErr := b.scan(ctx, directory.Queue, byTopic)
	s.Add(b.unmeasured, float64(groupsOver+queuesOver))
	var measuring errgroup.Group
	measuring.SetLimit(measureConcurrency)
	for id, list := range byTopic {
		measuring.Go(func() error { return b.measureTopic(ctx, id, list, s) })
	}
	return errors.Join(groupErr, queueErr, measuring.Wait())
}

// scan adds this broker's groups or queues to byTopic, and returns how many exceed maxMeasuredReaders. It skips those
// whose state cannot be loaded, and then returns the last such error.
func (b *backlogSource) scan(ctx context.Context, k directory.Kind, byTopic map[ident.TopicID][]storedReader) (over int, err error) {
	var loadErr error
	total := 0
	err = b.c.dir.Scan(ctx, []byte{byte(k)}, func(key []byte, entry ownership.Stored) error {
		store, err := b.c.dir.Store(ctx, entry.Store)
		if err != nil || len(key) <= directory.PrefixSize || !store.Home(key).IsZero() {
			return err
		}
		if total++; total > maxMeasuredReaders {
			return nil
		}
		var r storedReader
		l, err := b.c.dir.Follow(ctx, key, entry)
		if err == nil && l.State() == nil {
			return nil
		} else if err == nil {
			r.Position, err = b.c.services[k].Position(ctx, key, l.State())
		}
		if err != nil {
			loadErr = err
			return ctx.Err()
		}
		r.kind, r.name, r.key = k, string(key[directory.PrefixSize:]), slices.Clone(key)
		id := ident.TopicID(key[1:directory.PrefixSize])
		byTopic[id] = append(byTopic[id], r)
		return nil
	})
	return max(total-maxMeasuredReaders, 0), errors.Join(err, loadErr)
}

// measureTopic adds the metrics of one topic's groups and queues to s.
func (b *backlogSource) measureTopic(ctx context.Context, id ident.TopicID, list []storedReader, s *brokermetrics.Sample) error {
	if b.c.b.Deleted(id) {
		return nil
	}
	readers := make([]cursors.Cursor, len(list))
	for i := range list {
		readers[i] = list[i].At
	}
	topic, behind, err := b.c.b.Behind(ctx, id, readers)
	if err != nil {
		return err
	}
	cause := "retention"
	if b.c.b.Removals(topic).ByCompaction() {
		cause = "compaction"
	}
	var corrupt error
	for i := range list {
		r := &list[i]
		s.Add(b.paused[r.kind], gaugeOf(r.Paused), topic, r.name)
		s.Add(b.missed[r.kind], float64(r.Missed), topic, r.name, cause)
		if r.kind == directory.Queue {
			s.Add(b.dead, float64(r.Dead), topic, r.name)
		}
		lag, err := b.c.backlog.Lag(ctx, topic, &r.Position, behind[i])
		if err != nil && status.CodeOf(err) != status.DataCorrupt {
			return err
		}
		var jobs rq.Totals
		if r.kind == directory.Queue {
			jobs = b.c.queues.CountJobs(ctx, r.key, topic, &r.Position, lag)
			lag.Records, lag.Oldest = jobs.Depth, jobs.Since
		}
		// Corrupt data invalidates the count only if it comes from reading the records.
		if err == nil || !r.NeedsScan {
			s.Add(b.backlog[r.kind], float64(lag.Records), topic, r.name)
		}
		if err != nil {
			corrupt = err
			continue
		}
		if r.kind == directory.Queue {
			b.addCounts(s, topic, r, jobs.Counts)
		}
		age := time.Duration(0)
		if lag.Oldest > 0 {
			age = time.Duration(max(b.c.b.Now()-lag.Oldest, 0)) * time.Microsecond
		}
		s.Add(b.age[r.kind], age.Seconds(), topic, r.name)
		used, _ := b.c.backlog.RetentionUse(topic, r.OldestInLog)
		s.Add(b.retention[r.kind], used, topic, r.name)
	}
	return corrupt
}

func (b *backlogSource) addCounts(s *brokermetrics.Sample, topic string, r *storedReader, c rq.Counts) {
	s.Add(b.ready, float64(c.Ready), topic, r.name)
	s.Add(b.leased, float64(c.Leased), topic, r.name)
	s.Add(b.delayed, float64(c.Delayed), topic, r.name)
	s.Add(b.retrying, float64(c.Retrying), topic, r.name)
	s.Add(b.blocked, float64(c.Blocked), topic, r.name)
	s.Add(b.estimated, gaugeOf(c.Estimated), topic, r.name)
}

func gaugeOf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
