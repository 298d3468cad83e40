package coordinator

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	brokermetrics "github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	rg "github.com/quirelog/quire/internal/state/group"
	"github.com/quirelog/quire/internal/state/keyindex"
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
	backlog, age, paused, missed, retention map[kind]*prometheus.Desc
	dead, unmeasured                        *prometheus.Desc
}

func newBacklogCollector(c *Coordinator) prometheus.Collector {
	var all []*prometheus.Desc
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		all = append(all, prometheus.NewDesc(name, help, labels, nil))
		return all[len(all)-1]
	}
	b := &backlogSource{
		c: c,
		backlog: map[kind]*prometheus.Desc{
			groupKind: desc("quire_group_lag_records", "Number of records that the consumer group has not yet committed.", "topic", "group"),
			queueKind: desc("quire_queue_unsettled_records",
				"Number of records in the queue that have not yet been acknowledged or dead-lettered.", "topic", "queue"),
		},
		age: map[kind]*prometheus.Desc{
			groupKind: desc("quire_group_oldest_record_age_seconds",
				"Age of the oldest record that the consumer group has not yet committed, in seconds, or 0 if there is none.", "topic", "group"),
			queueKind: desc("quire_queue_oldest_record_age_seconds",
				"Age of the queue's oldest unacknowledged record, in seconds, or 0 if there is none. Records scheduled for later are excluded.",
				"topic", "queue"),
		},
		paused: map[kind]*prometheus.Desc{
			groupKind: desc("quire_group_paused", "1 if the consumer group is paused, otherwise 0.", "topic", "group"),
			queueKind: desc("quire_queue_paused", "1 if the queue is paused, otherwise 0.", "topic", "queue"),
		},
		missed: map[kind]*prometheus.Desc{
			groupKind: desc("quire_group_missed_records",
				"Number of removed records after the consumer group's position. The cause is retention, which includes trims, or compaction.",
				"topic", "group", "cause"),
			queueKind: desc("quire_queue_missed_records",
				"Number of records that were removed before the queue finished them, since the count was last cleared. "+
					"The cause is retention, which includes trims, or compaction.", "topic", "queue", "cause"),
		},
		retention: map[kind]*prometheus.Desc{
			groupKind: desc("quire_group_retention_used_ratio",
				"Fraction of the topic's retention that the consumer group's backlog has used. At 1, its records may be deleted.", "topic", "group"),
			queueKind: desc("quire_queue_retention_used_ratio",
				"Fraction of the topic's retention that the queue's backlog has used. At 1, its jobs may be deleted.", "topic", "queue"),
		},
		dead: desc("quire_queue_dead_letters", "Number of dead letters in the queue.", "topic", "queue"),
		unmeasured: desc("quire_readers_unmeasured",
			"Number of groups and queues without metrics because this broker has more than 1,000 of either."),
	}
	return brokermetrics.NewSampler(brokermetrics.Source{
		Name: "readers", Descs: all, Measure: b.measure, Log: c.log,
		Spawn: func(f func(context.Context)) bool { return c.tasks.Go(func() { f(c.ctx) }) },
	})
}

// storedReader is the stored position of one group or queue.
type storedReader struct {
	kind   kind
	name   string
	at     cursors.Cursor
	paused bool
	// members is the number of members of a group.
	members int
	// missed is the number of records that were removed before the reader had finished them.
	missed uint64
	// oldestInLog is the append time of the oldest unfinished record that retention can delete. storedLag sets it.
	oldestInLog ident.Timestamp
	// The remaining fields are for queues. open is the number of records before the queue's cursor that are not
	// yet acknowledged, and dead is the number of dead letters.
	open, dead uint64
	// needsScan is set if the records after the cursor must be read to be counted.
	needsScan bool
	// firstOpen holds, for each shard of the queue, the log location of its oldest unacknowledged record.
	// firstDue is the earliest delivery time among those oldest records that were delayed, or 0 if none was.
	firstOpen []keyindex.Place
	firstDue  ident.Timestamp
}

// measure implements metrics.Source.Measure. It batches the readers by topic, so that each topic's end is looked up
// once.
func (b *backlogSource) measure(ctx context.Context, s *brokermetrics.Sample) error {
	if !b.c.b.HasStateStore(stateTopic) {
		return nil
	}
	byTopic := map[ident.TopicID][]storedReader{}
	groupsOver, groupErr := b.scan(ctx, groupKind, byTopic)
	queuesOver, queueErr := b.scan(ctx, queueKind, byTopic)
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
func (b *backlogSource) scan(ctx context.Context, k kind, byTopic map[ident.TopicID][]storedReader) (over int, err error) {
	const nameStart = 1 + len(ident.TopicID{})
	var loadErr error
	total := 0
	err = b.c.scanDirectory(ctx, []byte{byte(k)}, func(key []byte, entry storedValue) error {
		store, err := b.c.partStore(ctx, entry.Store)
		if err != nil || len(key) <= nameStart || !store.Home(key).IsZero() {
			return err
		}
		if total++; total > maxMeasuredReaders {
			return nil
		}
		var r storedReader
		l, err := b.c.follow(ctx, key, entry)
		if err == nil && l.state() == nil {
			return nil
		} else if err == nil {
			r, err = b.c.loadReader(ctx, key, l.state())
		}
		if err != nil {
			loadErr = err
			return ctx.Err()
		}
		r.kind, r.name = k, string(key[nameStart:])
		id := ident.TopicID(key[1:nameStart])
		byTopic[id] = append(byTopic[id], r)
		return nil
	})
	return max(total-maxMeasuredReaders, 0), errors.Join(err, loadErr)
}

// loadReader decodes the stored state of a group or queue.
func (c *Coordinator) loadReader(ctx context.Context, key, state []byte) (r storedReader, err error) {
	topic, _ := c.b.TopicName(ident.TopicID(key[1:]))
	removed := c.b.Removals(topic)
	if kind(key[0]) == groupKind {
		var g *rg.State
		if g, err = c.inspectGroup(key, state); err == nil {
			r.at, r.paused, r.members = g.Cursor(), g.Paused(), len(g.Members())
			r.missed = removed.After(r.at).Records
		}
		return r, err
	}
	parts, err := c.storedParts(ctx, key, state)
	for i, q := range parts {
		unread := q.Unread()
		if i == 0 {
			r.at, r.needsScan, r.paused = unread.From, unread.NeedsScan, q.Paused
		} else {
			r.at, r.needsScan = r.at.With(unread.From), true
		}
		// Records that are waiting to be dead-lettered count as dead letters, not as backlog.
		given := uint64(len(q.DrainDying()))
		r.open, r.dead = r.open+unread.Skipped+uint64(q.Open())-given+q.Scheduled, r.dead+q.Dead+given
		lost := unnoticedBy(q, removed)
		r.open, r.missed = r.open-uint64(len(lost.open)), r.missed+q.Missed+lost.count()
		if uint64(q.Open()) == given {
			continue
		}
		if due := q.Due(q.Oldest()[0]); !rq.IsRedriven(due) {
			r.firstDue = earlier(r.firstDue, due)
		}
		if places := q.LogLocations(); len(places) > 0 {
			r.firstOpen = append(r.firstOpen, places[0])
		}
	}
	r.dead = rq.DeadTotal(r.dead)
	return r, err
}

// measureTopic adds the metrics of one topic's groups and queues to s.
func (b *backlogSource) measureTopic(ctx context.Context, id ident.TopicID, list []storedReader, s *brokermetrics.Sample) error {
	if b.c.b.Deleted(id) {
		return nil
	}
	readers := make([]cursors.Cursor, len(list))
	for i := range list {
		readers[i] = list[i].at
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
		paused := 0.0
		if r.paused {
			paused = 1
		}
		s.Add(b.paused[r.kind], paused, topic, r.name)
		s.Add(b.missed[r.kind], float64(r.missed), topic, r.name, cause)
		if r.kind == queueKind {
			s.Add(b.dead, float64(r.dead), topic, r.name)
		}
		lag, err := b.c.storedLag(ctx, topic, r, behind[i])
		if err != nil && status.CodeOf(err) != status.DataCorrupt {
			return err
		}
		// Corrupt data invalidates the count only if it comes from reading the records.
		if err == nil || !r.needsScan {
			s.Add(b.backlog[r.kind], float64(lag.Records+r.open), topic, r.name)
		}
		if err != nil {
			corrupt = err
			continue
		}
		age := time.Duration(0)
		if lag.Oldest > 0 {
			age = time.Duration(max(b.c.b.Now()-lag.Oldest, 0)) * time.Microsecond
		}
		s.Add(b.age[r.kind], age.Seconds(), topic, r.name)
		used, _ := b.c.retentionUse(topic, r.oldestInLog)
		s.Add(b.retention[r.kind], used, topic, r.name)
	}
	return corrupt
}

// storedLag returns the number of records after the cursor of a group or queue, and the time since which its
// oldest unread or unacknowledged record has been waiting. The caller passes an estimate of that number,
// computed from offsets alone.
func (c *Coordinator) storedLag(ctx context.Context, topic string, r *storedReader, behind uint64) (lag logreader.Lag, err error) {
	switch {
	case r.needsScan:
		lag, err = c.unread(ctx, topic, r.at)
	case behind > 0:
		lag, err = c.b.Lag(ctx, topic, r.at)
		lag.Records = behind
	}
	for i := 0; err == nil && i < len(r.firstOpen); i++ {
		err = c.b.RecordsAt(ctx, topic, r.firstOpen[i:i+1], func(_ int, h *batch.Header, _ *batch.View) {
			lag.Oldest = earlier(lag.Oldest, h.AppendTime)
		})
	}
	r.oldestInLog, lag.Oldest = lag.Oldest, earlier(lag.Oldest, r.firstDue)
	return lag, err
}
