package topics

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
)

// Host returns the interface through which package logreader uses this broker.
func (b *Manager) Host() logreader.Host { return host{b} }

// host implements logreader.Host.
type host struct{ b *Manager }

func (h host) Self() ident.StoreID                               { return h.b.owner.Store }
func (h host) Alive(s ident.StoreID) bool                        { return h.b.members.Alive(s) }
func (h host) Running(s ident.StoreID) bool                      { return h.b.members.Running(s) }
func (h host) Degraded() bool                                    { return h.b.members.Degraded() }
func (h host) View(look func(*catalog.Catalog))                  { h.b.control.View(look) }
func (h host) Barrier(ctx context.Context) error                 { return h.b.control.Barrier(ctx) }
func (h host) Done() <-chan struct{}                             { return h.b.ctx.Done() }
func (h host) Closed() error                                     { return errClosed }
func (h host) Local(id ident.SegmentID) (*storage.Segment, bool) { return h.b.store.Segment(id) }

// BarrierOf implements logreader.Host.
func (h host) BarrierOf(ctx context.Context, n catalog.Name) error {
	return h.b.control.BarrierOf(ctx, n)
}

// Distance implements logreader.Host.
func (h host) Distance(s ident.StoreID) logreader.Distance { return h.b.proximity.distance(s) }

// Remote implements logreader.Host.
func (h host) Remote(id ident.SegmentID, s ident.StoreID) logreader.Replica {
	return &remoteReplica{h.b, id, s}
}

// topicReads implements logreader.Topic: it keeps the topic's high watermarks current for readers.
type topicReads struct{ t *Topic }

func (t *Topic) reads() topicReads { return topicReads{t} }

func (s topicReads) State() *logreader.State { return s.t.state.Load().State }
func (s topicReads) Refresh() bool           { return s.t.Refresh() }
func (s topicReads) Err() error              { return s.t.deletedErr() }
func (s topicReads) HighWatermark(cr *catalog.Range) logreader.HighWatermark {
	return s.t.highWatermarkOf(cr)
}
