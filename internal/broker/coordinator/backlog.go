package coordinator

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	rg "github.com/quirelog/quire/internal/state/group"
	rq "github.com/quirelog/quire/internal/state/queue"
)

const (
	// maxMeasuredReaders limits the number of groups, and the number of queues, for which a broker exports
	// metrics.
	maxMeasuredReaders = 1000
	// collectTimeout limits the duration of one collection.
	collectTimeout = 5 * time.Second
)

// backlogCollector exports per-group and per-queue metrics for the groups and queues that this broker is
// responsible for. It reads the stored states, so it also covers those without active consumers, whose backlog
// matters most.
type backlogCollector struct {
	c                    *Coordinator
	lag, unsettled, dead *prometheus.Desc
}

func newBacklogCollector(c *Coordinator) *backlogCollector {
	desc := func(name, help, reader string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"topic", reader}, nil)
	}
	return &backlogCollector{
		c: c, lag: desc("quire_group_lag_records", "Number of records that the consumer group has not yet committed.", "group"),
		unsettled: desc("quire_queue_unsettled_records",
			"Number of records in the queue that have not yet been acknowledged or dead-lettered.", "queue"),
		dead: desc("quire_queue_dead_letters", "Number of dead letters in the queue.", "queue"),
	}
}

// Describe implements prometheus.Collector.
func (b *backlogCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{b.lag, b.unsettled, b.dead} {
		ch <- d
	}
}

// Collect implements prometheus.Collector. It omits groups and queues that cannot be read within
// collectTimeout.
func (b *backlogCollector) Collect(ch chan<- prometheus.Metric) {
	if !b.c.b.HasStateStore(stateTopic) {
		return
	}
	ctx, cancel := context.WithTimeout(b.c.ctx, collectTimeout)
	defer cancel()
	for _, k := range []kind{groupKind, queueKind} {
		if err := b.collect(ctx, k, ch); err != nil && !errors.Is(err, errMeasureLimit) {
			b.c.log.Debug("failed to collect metrics for some groups or queues", "err", err)
		}
	}
}

// errMeasureLimit stops the scan at maxMeasuredReaders.
var errMeasureLimit = errors.New("reached the limit of groups and queues to measure")

// backlogSample is the stored position of one group or queue.
type backlogSample struct {
	name string
	at   cursors.Cursor
	// open is the number of unsettled records before the stored cursor, and dead is the number of dead letters.
	// Both are 0 for a group.
	open, dead uint64
	sharded    bool
}

// collect emits the metrics of all groups or all queues. It batches them by topic so that each topic's end is
// looked up once.
func (b *backlogCollector) collect(ctx context.Context, k kind, ch chan<- prometheus.Metric) error {
	store, err := b.c.mainStore(ctx)
	if err != nil {
		return err
	}
	var topic ident.TopicID
	var list []backlogSample
	total := 0
	err = b.c.scanStates(ctx, []byte{byte(k)}, func(key, value []byte) error {
		if len(key) <= 1+len(topic) || !store.Home(key).IsZero() {
			return nil
		}
		if id := ident.TopicID(key[1 : 1+len(topic)]); id != topic {
			if err := b.emit(ctx, k, topic, list, ch); err != nil {
				return err
			}
			topic, list = id, nil
		}
		m, err := b.measure(ctx, key, stateOf(value))
		if err != nil {
			return err
		}
		m.name = string(key[1+len(topic):])
		list = append(list, m)
		if total++; total == maxMeasuredReaders {
			return errMeasureLimit
		}
		return nil
	})
	return errors.Join(err, b.emit(ctx, k, topic, list, ch))
}

// measure decodes the stored state of a group or queue into a sample.
func (b *backlogCollector) measure(ctx context.Context, key, state []byte) (m backlogSample, err error) {
	if kind(key[0]) == groupKind {
		var g *rg.State
		if g, err = rg.Load(state, 0); err == nil {
			m.at = g.Cursor()
		}
		return m, err
	}
	parts, err := b.c.storedParts(ctx, key, state)
	for i, q := range parts {
		at, left := q.Ahead()
		if m.sharded = i > 0; m.sharded {
			at = m.at.With(at)
		}
		given := uint64(len(q.DrainDying())) // will become dead letters once the queue is loaded
		m.at, m.open, m.dead = at, m.open+left+uint64(q.Open())-given+q.Scheduled, m.dead+q.Dead+given
	}
	m.dead = rq.DeadTotal(m.dead)
	return m, err
}

// emit sends the metrics of one topic's groups or queues to ch.
func (b *backlogCollector) emit(ctx context.Context, k kind, id ident.TopicID, list []backlogSample, ch chan<- prometheus.Metric) error {
	if len(list) == 0 || b.c.b.Deleted(id) {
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
	gauge := func(d *prometheus.Desc, n uint64, name string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), topic, name)
	}
	for i, m := range list {
		if k == groupKind {
			gauge(b.lag, behind[i], m.name)
			continue
		}
		if m.sharded {
			lag, err := b.c.unread(ctx, topic, m.at)
			if err != nil {
				return err
			}
			behind[i] = lag.Records
		}
		gauge(b.unsettled, behind[i]+m.open, m.name)
		gauge(b.dead, m.dead, m.name)
	}
	return nil
}
