package leader

import (
	"fmt"
	"iter"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/producers"
)

// Segments reads the committed records of a topic's ranges.
type Segments interface {
	// End returns the offset up to which a segment can currently be read.
	End(in *catalog.Range, g *catalog.OpenSegment) ident.Offset
	// Read iterates over the batches that cover the offsets [from, to), several at a time. They are valid only
	// until the next iteration.
	Read(in *catalog.Range, g *catalog.OpenSegment, from, to ident.Offset) iter.Seq2[[][]byte, error]
}

// RecoveredState is the state that a leader needs before it can append. Keys is nil unless the topic is read by
// key.
type RecoveredState struct {
	Producers *producers.State
	Keys      *KeyIndex
}

// Recovery rebuilds a leader's state from the logs of a range and its ancestors. It can be slow, and runs
// without the range's lock.
type Recovery struct {
	Topic *catalog.Topic
	Range *catalog.Range
	Log   Segments
	// Workers replays the key index in parallel. If it is nil, the replay is sequential.
	Workers *Workers
	// Charge, if not nil, is called with each producer state that is about to be rebuilt, to set its account. The caller
	// must release these accounts, whether or not the recovery succeeds.
	Charge func(*producers.State)

	policy producers.Policy
	broken rule
}

// Recovery returns a Recovery for this range.
func (r *Leader) Recovery(t *catalog.Topic, log Segments, workers *Workers) Recovery {
	x := Recovery{Topic: t, Log: log, Workers: workers, policy: policyOf(t), broken: r.cfg.broken}
	var ok bool
	if x.Range, ok = t.Range(r.cfg.Range); !ok {
		x.Range = &catalog.Range{ID: r.cfg.Range, KeyRange: r.cfg.KeyRange} // the range has left the catalog
	}
	return x
}

// Producers rebuilds the range's producer deduplication state. Every segment starts with a snapshot of that
// state, so replaying the last non-empty segment is normally enough. Earlier segments are read only if a crash
// left that snapshot incomplete. The parent ranges are read only if this range has no complete snapshot of its
// own.
func (x *Recovery) Producers() (*producers.State, error) {
	return x.producersOf(x.Range, splitStates{})
}

// splitStates holds the producer state of each split range between the visits from its two children. Without it, each
// split and merge of an idle topic would double the work of a recovery.
type splitStates map[ident.RangeID]*producers.State

// producersOfParent is like producersOf, but rebuilds the state of a split range only once.
func (x *Recovery) producersOfParent(cr *catalog.Range, splits splitStates) (*producers.State, error) {
	if state := splits[cr.ID]; state != nil {
		delete(splits, cr.ID)
		return state, nil
	}
	state, err := x.producersOf(cr, splits)
	if len(cr.Children) > 1 {
		splits[cr.ID] = state
	}
	return state, err
}

func (x *Recovery) producersOf(cr *catalog.Range, splits splitStates) (*producers.State, error) {
	for _, g := range slices.Backward(cr.All()) {
		if cr.Replaced(g.Base) {
			return x.newProducers(cr), nil // it was replaced after a later snapshot, and an empty state leaves none
		}
		state, err := x.producersIn(cr, &g)
		if state != nil || err != nil {
			return state, err
		}
	}
	var parents []*producers.State
	var last ident.Timestamp
	for _, id := range cr.Parents {
		parent, ok := x.Topic.Range(id)
		if !ok || x.broken == ruleInherit {
			break // the parent is no longer in the catalog, so its producers are lost
		}
		state, err := x.producersOfParent(parent, splits)
		if err != nil {
			return nil, err
		}
		parents, last = append(parents, state), max(last, parent.LastTime)
	}
	if len(parents) == 0 || len(parents) < len(cr.Parents) {
		return x.newProducers(cr), nil
	}
	state, err := childProducers(parents, cr.ID, cr.KeyRange, last, x.broken)
	for _, parent := range parents {
		parent.SetAccount(nil)
	}
	if err == nil && x.Charge != nil {
		x.Charge(state)
	}
	return state, err
}

// newProducers returns an empty producer state for a range.
func (x *Recovery) newProducers(cr *catalog.Range) *producers.State {
	state := producers.New(cr.ID, cr.KeyRange)
	state.KafkaBase = int64(cr.KafkaOffset(0))
	if state.Policy = x.policy; x.Charge != nil {
		x.Charge(state)
	}
	return state
}

// producersIn rebuilds the producer state by replaying a segment from its last complete snapshot. It returns
// nil if the segment does not contain the whole state.
func (x *Recovery) producersIn(cr *catalog.Range, g *catalog.OpenSegment) (*producers.State, error) {
	// If a crash left the last producer snapshot incomplete, fall back to the previous one. No data follows an
	// incomplete snapshot, so replaying the log up to its start yields the same state.
	for end := x.Log.End(cr, g); end > g.Base; {
		from, err := x.lastSnapshot(cr, g, end)
		if err != nil {
			return nil, err
		}
		state, err := x.replayProducers(cr, g, from, end)
		if err != nil {
			return nil, fmt.Errorf("recover producer state of range %v: %w", cr.ID, err)
		}
		if state.Complete() {
			return state, nil
		}
		end = from
		state.SetAccount(nil)
	}
	return nil, nil
}

// replayProducers returns the producer state that results from replaying the offsets [from, end) of a segment.
func (x *Recovery) replayProducers(cr *catalog.Range, g *catalog.OpenSegment, from, end ident.Offset) (*producers.State, error) {
	state := x.newProducers(cr)
	for list, err := range x.Log.Read(cr, g, from, end) {
		for i := 0; err == nil && i < len(list); i++ {
			var h batch.Header
			if h, err = batch.ParseHeader(list[i]); err == nil && (h.Kind != batch.Restated || !x.Topic.ReadByKey()) {
				err = state.Replay(list[i])
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return state, nil
}

// lastSnapshot returns the offset of the last producer snapshot that starts before the given offset, or the
// segment's first offset if there is none. It searches backwards in windows of doubling size.
func (x *Recovery) lastSnapshot(cr *catalog.Range, g *catalog.OpenSegment, end ident.Offset) (ident.Offset, error) {
	const firstShare = 32
	base := g.Base
	for share := max((end-base)/firstShare, 1); end > base; share *= 2 {
		begin := max(end, base+share) - share
		found := base
		for list, err := range x.Log.Read(cr, g, begin, end) {
			if err != nil {
				return 0, err
			}
			for _, b := range list {
				h, err := batch.ParseHeader(b)
				if err != nil {
					return 0, err
				}
				if h.Kind == batch.Control && producers.StartsSnapshot(b) {
					found = h.Base
				}
			}
		}
		if found > base {
			return found, nil
		}
		end = begin
	}
	return base, nil
}

// childProducers derives a range's producer state from the states of its one or two parent ranges. Its "last"
// argument is the latest append time in the parents' logs.
func childProducers(parents []*producers.State, id ident.RangeID, keyRange keyspace.KeyRange, last ident.Timestamp, broken rule) (*producers.State, error) {
	if len(parents) == 1 {
		return parents[0].Child(id, keyRange)
	}
	if broken == ruleMerge {
		return producers.New(id, keyRange), nil
	}
	return producers.Merge(parents[0], parents[1], id, last)
}
