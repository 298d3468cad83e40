package topics

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// Topic is this broker's handle for a topic. A topic that is deleted and recreated gets a new ID and a new
// Topic.
type Topic struct {
	b    *Manager
	id   ident.TopicID
	name catalog.Name
	// state is the latest catalog snapshot of the topic. Only Refresh replaces it, under refreshMu, so it never
	// regresses.
	state     atomic.Pointer[topicState]
	refreshMu sync.Mutex
	sessionMu sync.Mutex
	// gone is nil while the topic exists. After its deletion, it holds the error for readers.
	gone atomic.Pointer[status.Error]
	// roundRobin selects the range for the next batch without keys.
	roundRobin atomic.Uint64
	// used is set while the topic is in the Manager's set of recently used topics, and needsMaintenance
	// while it is in the set of topics to visit on the next maintenance tick.
	used, needsMaintenance atomic.Bool
	// unreported is set if the topic has commits that writeReports.take has not returned yet.
	unreported atomic.Bool
	// deadline is when the topic is maintained next if nothing changes, and deadlineIndex is its position in the heap
	// of deadlines. A zero deadline means that it is not in the heap. Only the scheduler uses them.
	deadline      ident.Timestamp
	deadlineIndex int32
	ages          segmentAges
	retention     retention
	// counted is the catalog entry that the LeaderCensus has counted, under whose mutex it changes.
	counted *catalog.Topic

	// log serves reads of the topic.
	log *logreader.Log
}

// topicState is an immutable snapshot of a topic, derived from one version of its catalog entry.
type topicState struct {
	*logreader.State
	// activeRanges are the ranges that accept appends, in key order.
	activeRanges []*Range
	// routes determines which of the active ranges owns each key of an append.
	routes leader.Routes
}

func newTopic(b *Manager, info *catalog.Topic) *Topic {
	t := &Topic{b: b, id: info.ID, name: info.Name}
	t.ages.t, t.retention.t = t, t
	t.log = logreader.New(info, host{b}, t.reads(), b.maps, &b.metrics.Stream)
	t.state.Store(t.stateOf(info, nil))
	b.census.update(t)
	return t
}

// stateOf builds a snapshot from a catalog entry. It reuses the Range objects of the previous snapshot that are
// still active.
func (t *Topic) stateOf(info *catalog.Topic, before []*Range) *topicState {
	routes := leader.RoutesOf(info)
	s := &topicState{State: logreader.StateOf(info, routes.Ranges()), routes: routes}
	served := make(map[ident.RangeID]*Range, len(before))
	for _, r := range before {
		served[r.id] = r
	}
	for _, cr := range s.routes.Ranges() {
		r := served[cr.ID]
		if r == nil {
			r = newRange(t, info, cr)
		}
		r.memory.keyAccount.SetEvictable(info.Settings.Evict)
		s.activeRanges = append(s.activeRanges, r)
	}
	return s
}

// Info returns the topic's catalog entry as of the last Refresh.
func (t *Topic) Info() *catalog.Topic { return t.state.Load().Info }

// deletedErr returns an error if the topic was deleted, and nil otherwise.
func (t *Topic) deletedErr() error {
	if err := t.gone.Load(); err != nil {
		return err
	}
	return nil
}

// Gone reports whether the topic was deleted.
func (t *Topic) Gone() bool { return t.deletedErr() != nil }

// ActiveRange returns the range that accepts appends for the key position p.
func (t *Topic) ActiveRange(p ident.Position) *Range { return t.state.Load().activeRange(p) }

// ActiveRanges returns the ranges that accept appends, in key order. The caller must not modify the slice.
func (t *Topic) ActiveRanges() []*Range { return t.state.Load().activeRanges }

// Name returns the topic's name in its short form.
func (t *Topic) Name() string { return t.name.Short() }

// ID returns the topic's ID.
func (t *Topic) ID() ident.TopicID { return t.id }

// Log returns the reader of the topic's log.
func (t *Topic) Log() *logreader.Log { return t.log }

// activeRange returns the range that accepts appends for the key position p.
func (s *topicState) activeRange(p ident.Position) *Range { return s.activeRanges[s.routes.Find(p)] }

func (t *Topic) describe() TopicInfo {
	info := t.Info()
	return TopicInfo{
		Name: info.Name.Short(), ID: info.ID, Type: info.Type, Settings: info.Settings, Created: info.Created,
	}
}

// Refresh reloads the topic from the local catalog and reports whether it changed. After a split or merge, it
// also moves state and queued appends to the new ranges. The caller must not hold a range lock.
//
// Callers use Refresh rather than installing the result of their own command, because the results of concurrent
// commands may be processed in a different order than they were applied.
func (t *Topic) Refresh() bool {
	if t.latestInfo() == t.Info() {
		return false
	}
	t.refreshMu.Lock()
	defer t.refreshMu.Unlock()
	before, info := t.state.Load(), t.latestInfo()
	if info == before.Info {
		return false
	}
	next := t.stateOf(info, before.activeRanges)
	hand := t.migrateQueuedAppends(before, next)
	t.state.Store(next)
	hand()
	t.b.census.update(t)
	for _, cr := range info.Ranges {
		if old, ok := before.Info.Range(cr.ID); !ok || old != cr {
			t.b.replicas.OnCatalogChange(cr)
		}
	}
	t.releaseEnded(before, next)
	if info.Settings.KeyIndex {
		t.log.Notifier.Notify() // a trim concerns even the watches that are up to date
	}
	return true
}

// latestInfo returns the topic's entry in the local catalog, or the last snapshot if the topic was deleted.
func (t *Topic) latestInfo() *catalog.Topic {
	info := t.Info()
	t.b.control.View(func(s *catalog.Catalog) {
		if now, ok := s.Of(t.name).Topic(t.id); ok {
			info = now
		}
	})
	return info
}

// barrier blocks until the local catalog includes all changes to the topic that were committed before the call.
func (t *Topic) barrier(ctx context.Context) error { return t.b.control.BarrierOf(ctx, t.name) }

// onTopicChanged refreshes the topic and applies any changed settings to its ranges.
func (t *Topic) onTopicChanged() {
	t.Refresh()
	for _, r := range t.state.Load().activeRanges {
		r.onSettingsChanged()
	}
	t.b.scheduler.due.add(t)
}

// ChangesSince returns the topics that have changed in the local catalog; see controlplane.Control.ChangesSince.
func (b *Manager) ChangesSince(v controlplane.Version) controlplane.Delta {
	return b.control.ChangesSince(v)
}

// Served returns the handle of the topic with the given ID, brought up to date with the local catalog. It returns
// nil if the catalog has no such topic. Unlike Lookup, it does not contact other nodes.
func (b *Manager) Served(id ident.TopicID) *Topic {
	b.syncTopic(id)
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.topics[id]
}
