package topics

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// rangeView is this broker's view of the Kafka transactions in a range's partition (X11). It travels with the high watermark: a local
// leader publishes both at each unlock, and a remote one sends both in one response. It is safe for concurrent use.
type rangeView struct {
	r     *Range
	known atomic.Pointer[knownView]
	// local is set while the local leader keeps known current.
	local atomic.Bool
	// pruned is the catalog.Topic.Removals for which prune has run. Only the scheduler uses it.
	pruned uint64
}

// knownView is a view with the end of the log at which it was taken. It is immutable.
type knownView struct {
	kafkatxn.View
	at leader.Position
	// timeline is the catalog's when the view was stored. After a loss of data, the offsets that it covers may be issued again.
	timeline uint64
}

// precedes reports whether a view has seen more of the log than k, or has forgotten more spans.
func (k *knownView) precedes(v *kafkatxn.View, at leader.Position) bool {
	return k.at.Before(at) || k.at == at && v.Spans.Len() < k.Spans.Len()
}

// TxnView returns the known view of the partition to which a range belongs, or nil. used is false if the topic has had no Kafka
// transaction, as far as this broker knows. The view is valid for every catalog entry that the topic returns after the call.
func (t *Topic) TxnView(cr *catalog.Range) (v *kafkatxn.View, used bool) {
	x := &t.ActiveRange(cr.KeyRange.First).view
	if k := x.load(); k != nil {
		return &k.View, true
	}
	return nil, x.used()
}

// SyncTxnView is like TxnView, but waits for a view with every write and marker that was acknowledged before the call. The result is nil
// only if the topic has had no transaction.
func (t *Topic) SyncTxnView(ctx context.Context, cr *catalog.Range) (*kafkatxn.View, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, LeaderReadTimeout, leader.ErrNoLeader)
	defer cancel()
	for t.Refresh(); ; {
		r := t.ActiveRange(cr.KeyRange.First)
		if err := r.highWatermark.sync(ctx); err != nil {
			return nil, err
		}
		if v, used := t.TxnView(cr); r == t.ActiveRange(cr.KeyRange.First) && (v != nil || !used) {
			return v, nil
		}
		// The range was split, or the leader's catalog is behind.
		if err := r.WaitForChange(ctx, nil); err != nil {
			return nil, err
		}
	}
}

func (s topicReads) TxnView(cr *catalog.Range) (*kafkatxn.View, bool) { return s.t.TxnView(cr) }

func (s topicReads) SyncTxnView(ctx context.Context, cr *catalog.Range) (*kafkatxn.View, error) {
	return s.t.SyncTxnView(ctx, cr)
}

func (x *rangeView) load() *knownView {
	if k := x.known.Load(); k != nil && k.timeline == x.r.b.Timeline() {
		return k
	}
	return nil
}

// used reports whether readers need a view. The leader can have one before the local catalog has the topic's flag.
func (x *rangeView) used() bool { return x.r.t.Info().KafkaTxns || x.known.Load() != nil }

// lagsLeader reports whether a view is needed that the local leader does not keep current, for example because it is still recovering.
func (x *rangeView) lagsLeader() bool { return x.used() && (!x.local.Load() || x.load() == nil) }

// updateFromLeader publishes the local leader's view, and reports whether it has changed. The caller must hold the range lock.
func (x *rangeView) updateFromLeader() (changed bool) {
	v, at, ok := x.r.leader.Txns().View()
	if changed = ok && x.advance(&v, at); ok != x.local.Load() {
		x.local.Store(ok)
	}
	return changed
}

// advance stores a view if it is newer than the known one, and reports whether it did.
func (x *rangeView) advance(v *kafkatxn.View, at leader.Position) bool {
	for timeline := x.r.b.Timeline(); ; {
		old := x.known.Load()
		if old != nil && old.timeline == timeline && !old.precedes(v, at) {
			return false
		}
		if x.known.CompareAndSwap(old, &knownView{*v, at, timeline}) {
			return true
		}
	}
}

// limit returns a position in the log, or that of the view if readers need one and it is earlier.
func (x *rangeView) limit(at leader.Position) leader.Position {
	switch k := x.load(); {
	case k != nil && k.at.Before(at):
		return k.at
	case k == nil && x.used():
		return leader.Position{}
	}
	return at
}

// spans returns the known spans, which a request names to the leader.
func (x *rangeView) spans() kafkatxn.Spans {
	if k := x.load(); k != nil {
		return k.Spans
	}
	return kafkatxn.Spans{}
}

// message encodes the view, which may be nil, for a broker that has the spans with the given digest.
func (k *knownView) message(knownSpans uint64) *peerpb.PartitionView {
	if k == nil {
		return nil
	}
	m := &peerpb.PartitionView{Segment: uint64(k.at.Segment), SegmentEnd: uint64(k.at.End), End: k.End, Stable: k.Stable, Removals: k.Removals}
	if k.Spans.Digest() != knownSpans {
		m.Spans = k.Spans.Append(nil)
	}
	return m
}

// apply stores the view in a leader's response to a request that has named the given spans, and reports whether it is new. It first
// catches up with the catalog if that still lists segments whose spans the view may lack.
func (x *rangeView) apply(ctx context.Context, m *peerpb.PartitionView, spans kafkatxn.Spans) (changed bool, err error) {
	if m == nil {
		return false, nil
	}
	if len(m.Spans) > 0 {
		if spans, err = kafkatxn.DecodeSpans(m.Spans); err != nil {
			return false, err
		}
	}
	if t := x.r.t; t.Info().Removals(x.r.Catalog()) < m.Removals {
		if err := t.barrier(ctx); err != nil {
			return false, err
		}
		t.Refresh()
	}
	at := leader.Position{Segment: ident.SegmentID(m.Segment), End: ident.Offset(m.SegmentEnd)}
	return x.advance(&kafkatxn.View{End: m.End, Stable: m.Stable, Spans: spans, Removals: m.Removals}, at), nil
}

// prune frees the spans of removed records in a view that no local leader maintains, since no reader may come to replace it.
func (x *rangeView) prune(info *catalog.Topic) {
	k := x.load()
	if k == nil || k.Spans.Len() == 0 || x.local.Load() {
		return
	}
	gone, removals := leader.RemovedSpans(info, x.r.id)
	if removals != x.pruned && slices.ContainsFunc(k.Spans.All(), gone) {
		x.advance(&kafkatxn.View{End: k.End, Stable: k.Stable, Spans: k.Spans.Without(gone), Removals: max(removals, k.Removals)}, k.at)
	}
	x.pruned = removals
}
