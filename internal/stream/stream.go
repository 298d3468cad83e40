// Package stream reads the log of a topic as a stream: from a cursor on, over all of its ranges and
// whatever segments, copies and nodes they are on, as far as it is committed. It tells what a reader
// misses, and pushes to subscribers. What is committed, and how a topic's ranges follow one another,
// its host says.
//
// A Log is safe for concurrent use.
package stream

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/segment"
)

// Host is the broker at which a topic is read.
type Host interface {
	// Self is its store. Alive says whether the process of a store is taken to be there.
	Self() ident.StoreID
	Alive(ident.StoreID) bool
	// Local gives this store's copy of a segment, Remote that of another store.
	Local(ident.SegmentID) (*segment.Segment, bool)
	Remote(ident.SegmentID, ident.StoreID) Copy
	// Level is the one that all nodes have.
	Level() int
	// View looks at the catalog. Barrier returns when that is at least as new as the call.
	View(func(*catalog.Catalog))
	Barrier(context.Context) error
	BarrierOf(context.Context, catalog.Name) error
	// Done is closed when the broker is closed, which Closed is the error for.
	Done() <-chan struct{}
	Closed() error
}

// Topic is what the host knows of a topic.
type Topic interface {
	// State is the topic as the catalog had it last. Refresh looks again, and says whether it has
	// changed.
	State() *State
	Refresh() bool
	// Over is why the topic takes and gives nothing more, or nil.
	Over() error
	// HighWatermark is how far the open segment of a range may be read, as far as that is known here. Current
	// returns when that is at least as new as the call.
	HighWatermark(*catalog.Range) HighWatermark
	Current(context.Context) error
	// CurrentIn is Current for the ranges that overlap the given key ranges.
	CurrentIn(context.Context, []keyspace.KeyRange) error
	// LeasedIn reports, without blocking, whether the high watermarks of those ranges are current already.
	LeasedIn([]keyspace.KeyRange) bool
	// LearnFromReplicas raises the high watermarks to the commit offsets of the local replicas.
	LearnFromReplicas()
	// Follow has the leaders of the topic's ranges, if they are elsewhere, tell what is new.
	Follow()
}

// State is what follows from one look at the catalog.
type State struct {
	Info  *catalog.Topic
	Graph lineage.Graph
	// ActiveRanges are those that take appends, in the order of their key ranges.
	ActiveRanges []*catalog.Range
}

// Metrics measure what is read.
type Metrics struct {
	Fetch                   prometheus.Observer
	Records, Bytes, Scanned prometheus.Counter
	// Gaps has the label reason.
	Gaps *prometheus.CounterVec
}

// Log is the log of one topic.
type Log struct {
	id      ident.TopicID
	name    catalog.Name
	host    Host
	topic   Topic
	maps    *Maps
	metrics *Metrics

	// News wake those who wait for more.
	News News
	// turn goes round the ranges and the copies, so that reads do not begin with the same.
	turn atomic.Uint64
	// lost are the segments whose end nobody has any more: from which offset on, by id.
	lost sync.Map
}

// New is the log of a topic.
func New(info *catalog.Topic, host Host, topic Topic, maps *Maps, metrics *Metrics) *Log {
	return &Log{id: info.ID, name: info.Name, host: host, topic: topic, maps: maps, metrics: metrics}
}

// info is the topic as the catalog had it last.
func (l *Log) info() *catalog.Topic { return l.topic.State().Info }

// StateOf is what follows from a look at the catalog, without the active ranges.
func StateOf(info *catalog.Topic, activeRanges []*catalog.Range) *State {
	g := lineage.Graph{Next: info.Ranges[len(info.Ranges)-1].ID + 1}
	for _, cr := range info.Ranges {
		r := lineage.Range{
			ID: cr.ID, KeyRange: cr.KeyRange, First: cr.Epoch, Start: cr.Start, StartEpoch: cr.EpochAt(cr.Start),
			StartHidden: uint64(cr.Start) - cr.UserBefore,
			End:         cr.End(), Sealed: cr.Sealed(), Children: cr.Children,
		}
		if len(cr.Segments) > 0 {
			r.First = cr.Segments[0].Epoch
		}
		g.Ranges = append(g.Ranges, r)
	}
	return &State{Info: info, Graph: g, ActiveRanges: activeRanges}
}

// readable is the range of a frontier's entry, if it can be read now.
func (s *State) readable(e *lineage.Entry) *catalog.Range {
	if !s.Graph.Readable(e) {
		return nil
	}
	cr, _ := s.Info.Range(e.Place.Range)
	return cr
}

// barrierLimit is how long the control plane has for an answer without which it goes on as well.
const barrierLimit = time.Second

// Trimmed says whether an offset of a range has left the log, maybe a moment ago. It is for
// those who could not read there.
func (l *Log) Trimmed(id ident.RangeID, at ident.Offset) bool {
	gone := func() bool {
		l.topic.Refresh()
		cr, ok := l.info().Range(id)
		return !ok || at < cr.Start
	}
	if gone() {
		return true
	}
	// Other stores may have heard of it, and deleted their copies, before this one.
	ctx, cancel := context.WithTimeout(context.Background(), barrierLimit)
	defer cancel()
	return l.host.BarrierOf(ctx, l.name) == nil && gone()
}
