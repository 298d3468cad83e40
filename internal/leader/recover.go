package leader

import (
	"fmt"
	"iter"
	"slices"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/producers"
)

// Segments read the logs of a topic's ranges, as far as they are committed.
type Segments interface {
	// End is where what can be read of a segment ends, now or for ever.
	End(in *catalog.Range, g *catalog.OpenSegment) ident.Offset
	// Read goes over the batches that hold the offsets from one up to another, some at a time.
	// They are good until the next ones.
	Read(in *catalog.Range, g *catalog.OpenSegment, from, to ident.Offset) iter.Seq2[[][]byte, error]
}

// Known is what a leader has to know before it appends. Keys is nil unless the topic is read by
// key.
type Known struct {
	Producers *producers.State
	Keys      *KeyIndex
}

// Recovery reads from the logs of a range and its parents what their leaders knew. It takes time,
// and needs no lock.
type Recovery struct {
	Topic *catalog.Topic
	Range *catalog.Range
	Log   Segments
	// Workers replay the index of keys; nil is one.
	Workers *Workers

	policy producers.Policy
	broken rule
}

// Recovery is one for this range.
func (r *Range) Recovery(t *catalog.Topic, log Segments, workers *Workers) Recovery {
	x := Recovery{Topic: t, Log: log, Workers: workers, policy: policyOf(t, r.cfg.World.Level()), broken: r.cfg.broken}
	var ok bool
	if x.Range, ok = t.Range(r.cfg.Range); !ok {
		x.Range = &catalog.Range{ID: r.cfg.Range, KeyRange: r.cfg.KeyRange} // forgotten
	}
	return x
}

// Producers gives what the range knows of producers. The last segment that has anything has it
// all: the state before it stands at its head. Only if a crash cut that off, or before a range
// has anything of its own, it is what came before.
func (x *Recovery) Producers() (*producers.State, error) { return x.producersOf(x.Range) }

func (x *Recovery) producersOf(cr *catalog.Range) (*producers.State, error) {
	for _, g := range slices.Backward(cr.All()) {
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
			break // forgotten, and its producers with it
		}
		state, err := x.producersOf(parent)
		if err != nil {
			return nil, err
		}
		parents, last = append(parents, state), max(last, parent.LastTime)
	}
	if len(parents) == 0 || len(parents) < len(cr.Parents) {
		return producers.New(cr.ID, cr.KeyRange), nil
	}
	return childProducers(parents, cr.ID, cr.KeyRange, last, x.broken)
}

// producersIn replays a segment, from the last snapshot on that stands in it. It gives none if the
// segment does not have all of the state.
func (x *Recovery) producersIn(cr *catalog.Range, g *catalog.OpenSegment) (*producers.State, error) {
	// Only the end of a segment can hold a snapshot that a crash cut short. The log before it has the same state.
	for end := x.Log.End(cr, g); end > g.Base; {
		from, err := x.lastSnapshot(cr, g, end)
		if err != nil {
			return nil, err
		}
		state, err := x.replayProducers(cr, g, from, end)
		if err != nil {
			return nil, fmt.Errorf("recover the producers of range %v: %w", cr.ID, err)
		}
		if state.Complete() {
			return state, nil
		}
		end = from
	}
	return nil, nil
}

// replayProducers gives the state of producers that a segment tells of from an offset on.
func (x *Recovery) replayProducers(cr *catalog.Range, g *catalog.OpenSegment, from, end ident.Offset) (*producers.State, error) {
	state := producers.New(cr.ID, cr.KeyRange)
	state.Policy = x.policy
	for list, err := range x.Log.Read(cr, g, from, end) {
		for i := 0; err == nil && i < len(list); i++ {
			var h batch.Header
			if h, err = batch.ParseHeader(list[i]); err == nil && h.Kind != batch.Restated {
				err = state.Replay(list[i])
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return state, nil
}

// lastSnapshot finds where the state of producers stands in a segment for the last time,
// or the segment's beginning. It looks at the end first, then at twice as much before
// that, and so on.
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
				if h.Kind == batch.Control && producers.Begins(b) {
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

// childProducers is the state of a range with one or two parents, when the log time of those
// ended with last.
func childProducers(parents []*producers.State, id ident.RangeID, keyRange keyspace.KeyRange, last ident.Timestamp, broken rule) (*producers.State, error) {
	if len(parents) == 1 {
		return parents[0].Child(id, keyRange)
	}
	if broken == ruleMerge {
		return parents[0].Child(id, keyRange)
	}
	return producers.Merge(parents[0], parents[1], id, last)
}
