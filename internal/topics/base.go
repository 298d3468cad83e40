// Package topics serves the topics of one broker: their ranges with the leaders of those, their
// streams, their keys, and what changes them. What decides is in other packages (leader, stream,
// reconcile); here it is brought together with the disk, the catalog and the other brokers.
//
// A Base is safe for concurrent use.
package topics

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/control"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/membership"
	"github.com/quirelog/quire/internal/metrics"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/replica"
	"github.com/quirelog/quire/internal/segment"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/status"
)

// Config says what a Base is made of. It has no defaults.
type Config struct {
	Owner   catalog.Owner
	Store   *segment.Store
	Members *membership.Members
	Clock   *membership.Clock
	Log     *slog.Logger
	Metrics *metrics.Metrics
	// Needs tells what the groups and queues of a topic have to read still.
	Needs Needs

	// The limits of node.Config.
	MaxTopics           int
	WaitingBytes        int64
	SnapshotBytes       int64
	HistoryBytes        int64
	KeyIndexBytes       int64
	CompactRate         int64
	MaintenanceInterval time.Duration
}

// Needs tells what the groups and queues of a topic have to read still: all behind one of the
// cursors, and the records at the places.
type Needs func(ctx context.Context, topic ident.TopicID) (behind []lineage.Cursor, open []keytable.Place, err error)

// Base has the topics of a broker, and what they share.
type Base struct {
	cfg     Config
	owner   catalog.Owner
	store   *segment.Store
	members *membership.Members
	clock   *membership.Clock
	log     *slog.Logger
	metrics *metrics.Metrics
	control *control.Control
	// cluster is nil for a broker that is alone.
	cluster *membership.Cluster
	// replicas are the parts that this store has in ranges.
	replicas *replica.Host

	// waiting bounds the batches that wait for a segment.
	waiting *leader.Budget
	// keyMemory is about what the indexes of keys take.
	keyMemory atomic.Int64

	mu     sync.RWMutex
	topics map[ident.TopicID]*Topic
	// names is a cache of parsed names: what requests say, to the topic.
	names map[string]*Topic

	strays strays
	// fenced has the producer sessions that this node has fenced in all ranges of their topic.
	fenced fenceCache
	// written are topics to which something was written, restless those that may have something to maintain.
	written, restless notes
	// maps say where logs with a key index have their keys.
	maps *stream.Maps
	// compacting is held by who compacts a range.
	compacting *semaphore.Weighted
	changes    changes
	retrying   retrying
	retired    chan struct{}
	ctx        context.Context
	stop       context.CancelFunc
	tasks      tasks.Group
}

// New is a Base that serves nothing yet.
func New(cfg Config) *Base {
	b := &Base{
		cfg: cfg, owner: cfg.Owner, store: cfg.Store, members: cfg.Members, clock: cfg.Clock, log: cfg.Log, metrics: cfg.Metrics,
		waiting: leader.NewBudget(cfg.WaitingBytes), maps: stream.NewMaps(cfg.HistoryBytes),
		topics: map[ident.TopicID]*Topic{}, names: map[string]*Topic{}, retired: make(chan struct{}, 1),
		retrying:   retrying{ranges: map[*Range]struct{}{}, wake: make(chan struct{}, 1)},
		changes:    changes{topics: map[ident.TopicID]struct{}{}, wake: make(chan struct{}, 1)},
		compacting: semaphore.NewWeighted(1),
		written:    notes{in: func(t *Topic) *atomic.Bool { return &t.written }},
		restless:   notes{in: func(t *Topic) *atomic.Bool { return &t.restless }},
	}
	b.ctx, b.stop = context.WithCancel(context.Background())
	return b
}

// Catalog is the control plane as the ranges of the store see it.
func (b *Base) Catalog() replica.Catalog { return ranges{b} }

// Plane gives the Base its control plane, before anything else uses that.
func (b *Base) Plane(c *control.Control) { b.control = c }

// Serve begins to serve the topics of the catalog, and says how many there are.
func (b *Base) Serve(replicas *replica.Host, cluster *membership.Cluster) int {
	b.replicas, b.cluster = replicas, cluster
	b.control.View(func(s *catalog.Catalog) {
		for _, t := range s.Topics() {
			b.topics[t.ID] = newTopic(b, t)
		}
	})
	topics := len(b.topics) // others have them too from here on
	b.metrics.Watch(b.store, func() int {
		b.mu.RLock()
		defer b.mu.RUnlock()
		return len(b.topics)
	})
	for _, task := range []func(){b.maintain, b.calm, b.follow, b.deleteRetired, b.saveCommits} {
		b.tasks.Go(task)
	}
	return topics
}

// Stream reads the log of a topic; it is nil if this broker does not serve that any more, or not yet.
func (b *Base) Stream(id ident.TopicID) *stream.Log {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if t := b.topics[id]; t != nil {
		return t.log
	}
	return nil
}

// Context ends when the broker is closed.
func (b *Base) Context() context.Context { return b.ctx }

// Stop ends what waits and all that goes on in the background, and refuses what comes.
func (b *Base) Stop() {
	b.mu.Lock()
	b.stop()
	b.mu.Unlock()
	b.tasks.Stop()
	b.eachRange(func(r *Range) { r.close(errClosed) })
}

// End answers all that has no answer yet, and takes nothing more.
func (b *Base) End(err error) { b.eachRange(func(r *Range) { r.end(err) }) }

var errClosed = membership.ErrClosed

// eachRange calls f for the ranges that this process has taken part in.
func (b *Base) eachRange(f func(*Range)) {
	var list []*Range
	b.mu.RLock()
	for _, t := range b.topics {
		for _, r := range t.state.Load().activeRanges {
			if r.part.Load() != nil {
				list = append(list, r)
			}
		}
	}
	b.mu.RUnlock() // whoever has a range's lock may want this one
	for _, r := range list {
		f(r)
	}
}

// Led are the ranges that this process leads.
func (b *Base) Led() (led []*Range) {
	b.eachRange(func(r *Range) {
		part := r.lock()
		defer part.Unlock()
		if part.State() == quorum.Serving {
			led = append(led, r)
		}
	})
	return led
}

// Owned are the ranges that this store leads or is to, whether or not they were needed yet.
func (b *Base) Owned() (owned []*Range) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for _, t := range b.topics {
		for _, r := range t.state.Load().activeRanges {
			if r.catalogRange().Owner.Store == b.owner.Store {
				owned = append(owned, r)
			}
		}
	}
	return owned
}

// Served are all topics.
func (b *Base) Served() []*Topic {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return slices.Collect(maps.Values(b.topics))
}

// Lookup finds the topic that has a name now.
func (b *Base) Lookup(name string) (*Topic, error) {
	b.mu.RLock()
	t := b.names[name]
	b.mu.RUnlock()
	if t != nil && t.gone.Load() == nil {
		return t, nil
	}
	n, err := catalog.ParseName(name)
	if err != nil {
		return nil, err
	}
	t, err = b.LookupName(n)
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.names[name] = t
	return t, nil
}

// LookupName finds the topic that has a parsed name now.
func (b *Base) LookupName(n catalog.Name) (*Topic, error) {
	var found *catalog.Topic
	look := func(s *catalog.Catalog) { found, _ = s.Lookup(n) }
	if b.control.View(look); found == nil {
		// Another broker may have created it a moment ago (S3).
		// Look again even if the barrier fails: a restarted node replays its catalog in the background.
		err := b.control.BarrierOf(b.ctx, n)
		if b.control.View(look); found == nil && err != nil {
			return nil, err
		}
	}
	if found == nil {
		return nil, status.New(status.TopicNotFound, "there is no topic %q", n.Short())
	}
	t, _ := b.adopt(found)
	return t, nil
}

// restTicks is how many times seldomer those topics are looked at in which nothing has happened, and nothing is due.
const restTicks = 10

// maintain looks at each topic now and then: ages, retention, the clock.
func (b *Base) maintain() {
	ticker := time.NewTicker(b.cfg.MaintenanceInterval)
	defer ticker.Stop()
	for tick, turn := 0, uint64(0); ; tick++ {
		select {
		case <-b.ctx.Done():
			return
		case <-b.store.Done():
			return
		case <-ticker.C:
		}
		now, sound := b.clock.Check()
		if !sound {
			b.metrics.Limit("clock_jump")
		}
		topics := b.restless.take()
		nodes := b.members.Turn()
		all := tick%restTicks == 0 || nodes != turn
		if turn = nodes; all {
			topics = b.Served()
		}
		for _, t := range topics {
			t.maintain(now, sound)
		}
		if all {
			b.sumKeys(topics)
		}
	}
}

// deleteRetired deletes the segments that committed commands retired, and
// confirms that.
func (b *Base) deleteRetired() {
	for {
		deleted := false
		for _, v := range b.control.Vnodes() {
			var list []catalog.Retired
			if b.control.View(func(s *catalog.Catalog) { list = s.State(v.Number).RetiredOn(b.owner.Store) }); len(list) == 0 {
				continue
			}
			if err := b.deleteSegments(list[:min(len(list), catalog.MaxConfirm)]); err != nil {
				b.log.Warn("segments are not deleted yet", "segments", len(list), "err", err)
				continue
			}
			deleted = true
		}
		if deleted {
			continue
		}
		select {
		case <-b.ctx.Done():
			return
		case <-b.store.Done():
			return
		case <-b.retired:
		}
	}
}

func (b *Base) deleteSegments(list []catalog.Retired) error {
	ids := make([]ident.SegmentID, len(list))
	for i := range list {
		ids[i] = list[i].Segment
		b.replicas.Forget(ids[i])
	}
	if err := b.store.Delete(ids...); err != nil {
		return err
	}
	_, err := b.control.Propose(b.ctx, catalog.ConfirmRetired{Retired: list})
	return err
}

// wakeDeleter says that a command retired segments.
func (b *Base) wakeDeleter() {
	select {
	case b.retired <- struct{}{}:
	default:
	}
}

// Propose runs a command and turns what only a proposer understands into an
// error for users.
func (b *Base) Propose(ctx context.Context, cmd catalog.Command) (catalog.Result, error) {
	res, err := b.control.Propose(ctx, cmd)
	if len(res.Retired) > 0 {
		b.wakeDeleter()
	}
	if err != nil && status.CodeOf(err) == status.Internal && errors.Is(err, catalog.ErrMalformed) {
		err = fmt.Errorf("catalog: %w", err)
	}
	return res, err
}

// Cluster is nil for a broker that is alone.
func (b *Base) Cluster() *membership.Cluster { return b.cluster }

// Clock is the broker's time of day, and Elapsed its clock that never runs back.
func (b *Base) Clock() *membership.Clock { return b.clock }

// Elapsed is a clock that goes on evenly and never runs back.
func (b *Base) Elapsed() quorum.Instant { return b.replicas.Now() }

// Nodes are those of the catalog.
func (b *Base) Nodes() []*catalog.Node { return b.control.Nodes() }

// place chooses the slots of a range's next segment, whose key range begins at a position.
func (b *Base) place(t *catalog.Topic, id ident.RangeID, version uint64, from ident.Position) []ident.StoreID {
	return b.members.Place(b.Nodes(), t, id, version, from, b.owner.Store)
}

// SpawnOr runs f in a goroutine that Stop waits for, or calls otherwise when the broker
// is closed.
func (b *Base) SpawnOr(f, otherwise func()) {
	if !b.Spawn(f) {
		otherwise()
	}
}

// Spawn runs f in a goroutine that Stop waits for. It says false when the
// broker is closed.
func (b *Base) Spawn(f func()) bool { return b.tasks.Go(f) }
