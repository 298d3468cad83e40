// Package logreader reads the committed records of a topic from a cursor onwards, across ranges, segments and
// replicas. [Log.Fetch] serves pull reads and long polls, and [Log.Subscribe] serves push reads with flow
// control. Any broker can serve a read. The package learns about the catalog and the high watermarks through
// the [Host] and [Topic] interfaces. No read returns a record below catalog.Range.First, although such records
// may still be stored.
//
// The package has three layers, each of which uses only those before it. [Segments] reads stored batches by range and
// offset. A locator turns start positions into cursors. [Log] reads forwards and measures lag, and [Browser] serves people
// who browse a topic.
//
// # The read path
//
// A cursor has one entry per key range, and each entry names a range and an offset in it. A read takes these
// steps:
//
//  1. Resolve the start (beginning, end, time, version or token) to a cursor. A token may be
//     newer than this broker's state, so it is rejected only after syncing with the cluster.
//  2. Normalize the cursor. An entry moves on to a child range only when the parent has been
//     read to its end, which preserves the order of each key across splits and merges.
//  3. Skip records that were trimmed or lost, and report them as a [Gap].
//  4. Read the ranges round-robin, up to their high watermarks. Each segment is read from the
//     local replica if that has the data, and otherwise from a remote one or from the [Bucket].
//     A range ends early at an open Kafka transaction, and aborted batches become holes.
//  5. If the read reached the known end, confirm that end with the leaders, because the high
//     watermark of a remote range may be stale. This is free for a range leased locally.
//  6. If there is nothing to deliver, wait on [Log.Notifier] and repeat from step 2.
//
// Batches are normally delivered as they are stored, without decoding, together with the indexes of the records
// that count. Records are copied into new batches only if the reader wants some of them: it has a key filter,
// reads part of a range, needs copies made by compaction, or asked for a small part of a large batch. The records of a thinned
// batch are always copied, and the cursor passes its other offsets without a gap.
//
// Two caches reduce the cost of such reads. Key maps let a read of one key skip most of a segment, and the
// members of a consumer group share unpacked batches. See [Cache].
package logreader

import (
	"context"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/storage"
)

// Host is the broker that serves the reads.
type Host interface {
	// Self returns the ID of the local store. Alive reports whether a store's node is considered alive.
	Self() ident.StoreID
	Alive(ident.StoreID) bool
	// Running is like Alive, but includes the nodes that are out of service.
	Running(ident.StoreID) bool
	// Degraded reports whether this broker may be missing changes of leaders. It then wakes its readers periodically.
	Degraded() bool
	// Local returns the local replica of a segment, and Remote a client for another store's replica.
	Local(ident.SegmentID) (*storage.Segment, bool)
	Remote(ident.SegmentID, ident.StoreID) Replica
	// Distance ranks a live store as a source for reads.
	Distance(ident.StoreID) Distance
	// View runs a function on the local catalog. Barrier blocks until that catalog includes all changes
	// committed before the call, and BarrierOf does so for one topic.
	View(func(*catalog.Catalog))
	Barrier(context.Context) error
	BarrierOf(context.Context, catalog.Name) error
	// Done returns a channel that is closed when the broker closes. Closed returns the error to report then.
	Done() <-chan struct{}
	Closed() error
}

// Topic provides the host's view of one topic.
type Topic interface {
	// State returns the current catalog snapshot of the topic. Refresh reloads it from the local catalog and
	// reports whether it changed.
	State() *State
	Refresh() bool
	// Err returns an error if the topic was deleted, and nil otherwise.
	Err() error
	// HighWatermark returns the locally known high watermark of a range's open segment. SyncWatermarks blocks
	// until all high watermarks include every append acknowledged before the call.
	HighWatermark(*catalog.Range) HighWatermark
	SyncWatermarks(context.Context) error
	// SyncWatermarksIn is like SyncWatermarks for the ranges that overlap the given key ranges.
	SyncWatermarksIn(context.Context, []keyspace.KeyRange) error
	// LeasedIn reports, without blocking, whether the high watermarks of the ranges that overlap the given key
	// ranges are already known to be current.
	LeasedIn([]keyspace.KeyRange) bool
	// LearnFromReplicas raises the high watermarks to the commit offsets of the local replicas.
	LearnFromReplicas()
	// WatchLeaders subscribes to high watermark updates from the remote leaders of the topic's ranges.
	WatchLeaders()
	// TxnView returns, without blocking, the known view of the Kafka transactions in the partition that a range belongs to, or nil.
	// used is false if none are known. The methods that update the high watermarks update the views too.
	TxnView(*catalog.Range) (view *kafkatxn.View, used bool)
}

// State is an immutable snapshot of a topic, derived from one version of its catalog entry.
type State struct {
	Info  *catalog.Topic
	Graph cursors.Graph
	// ActiveRanges are the ranges that accept appends, in key order. Partitions has them by partition number.
	ActiveRanges, Partitions []*catalog.Range
}

// Metrics are the metrics of the read path.
type Metrics struct {
	Fetch                   prometheus.Observer
	Records, Bytes, Scanned prometheus.Counter
	// Gaps counts skipped records, labeled by reason.
	Gaps *prometheus.CounterVec
	// Delivered, if not nil, counts the records and bytes of each delivery by topic.
	Delivered func(id ident.TopicID, name catalog.Name, records, bytes int)
}

// Log reads the log of one topic forwards. It is safe for concurrent use.
type Log struct {
	*topicView
	segments Segments
	locator  locator
	cache    *Cache
	metrics  *Metrics

	// Notifier wakes the readers that are waiting for new records.
	Notifier tasks.Notifier
	// roundRobin rotates the range that a read starts with.
	roundRobin atomic.Uint64
}

// topicView is the topic that a Log and its parts read, and the broker on which they run.
type topicView struct {
	id    ident.TopicID
	name  catalog.Name
	host  Host
	topic Topic
}

// New returns a reader for a topic's log.
func New(info *catalog.Topic, host Host, topic Topic, cache *Cache, metrics *Metrics) *Log {
	view := &topicView{id: info.ID, name: info.Name, host: host, topic: topic}
	l := &Log{topicView: view, segments: Segments{topicView: view, cache: cache}, cache: cache, metrics: metrics}
	l.locator = locator{topicView: view, segments: &l.segments}
	return l
}

// Segments returns the reader of the topic's stored batches.
func (l *Log) Segments() *Segments { return &l.segments }

// Browser returns the reader for people who browse the topic.
func (l *Log) Browser() *Browser {
	return &Browser{topicView: l.topicView, segments: &l.segments, locator: &l.locator, metrics: l.metrics}
}

// info returns the topic's catalog entry from the current snapshot.
func (v *topicView) info() *catalog.Topic { return v.topic.State().Info }

// StateOf builds a State, including the lineage graph, from a catalog entry and its active ranges.
func StateOf(info *catalog.Topic, activeRanges []*catalog.Range) *State {
	g := cursors.Graph{Next: info.Ranges[len(info.Ranges)-1].ID + 1}
	for _, cr := range info.Ranges {
		first := firstPlace(cr)
		r := cursors.Range{
			ID: cr.ID, KeyRange: cr.KeyRange, First: cr.Epoch, Start: first.Offset, StartEpoch: first.Epoch,
			StartHidden: first.Hidden, End: cr.End(), Sealed: cr.Sealed(), Children: cr.Children,
		}
		if len(cr.Segments) > 0 {
			r.First = cr.Segments[0].Epoch
		}
		g.Ranges = append(g.Ranges, r)
	}
	return &State{Info: info, Graph: g, ActiveRanges: activeRanges, Partitions: catalog.InPartitionOrder(activeRanges)}
}

// readable returns the range of a normalized cursor entry, or nil if the entry cannot be read yet.
func (s *State) readable(e *cursors.Entry) *catalog.Range {
	if !s.Graph.Readable(e) {
		return nil
	}
	cr, _ := s.Info.Range(e.Place.Range)
	return cr
}
