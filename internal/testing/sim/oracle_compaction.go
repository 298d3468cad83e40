package sim

import (
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/sim/keyhistory"
)

// This file contains the oracle's checks for compaction.

// checkCompacted verifies that replaying the compacted log yields the same state for every key as the full
// history (K3, K5).
func (o *oracle) checkCompacted(h *keyhistory.History) {
	if o.s.cfg.Type == catalog.Log {
		return
	}
	t := o.topic()
	for _, cr := range t.Ranges {
		if cr.Open == nil {
			continue
		}
		k := leader.NewKeyIndex(t, cr.ID, cr.KeyRange)
		for _, in := range t.Lineage(cr) {
			for _, g := range o.retained(in) {
				o.s.Must(k.BeginExtent(keyindex.Extent{Range: in.ID, KeyRange: in.KeyRange, Epoch: g.open.Epoch, Base: g.open.Base}))
				for _, b := range g.batches {
					o.s.Must(k.Read(b.Bytes))
				}
			}
		}
		h.Each(func(key string, last *keyhistory.Value) {
			if cr.KeyRange.Contains(keyspace.PositionOf([]byte(key))) {
				o.checkIndexEntry(k, key, last)
			}
		}, func(key string, last *keyhistory.Value) {
			if k.Cache.Index != nil && cr.KeyRange.Contains(keyspace.PositionOf([]byte(key))) {
				o.checkIndexEntry(k, key, last)
			}
		})
	}
}

// checkNotTrimmed verifies that the record behind a leader's response is still in the log (K5). An expired
// value may stay in the index after its record is gone, but no response uses it.
func (o *oracle) checkNotTrimmed(p *rangeDriver, key []byte, f *leader.Found) {
	e := p.Keys().Get(key)
	at := p.Keys().PlaceOf(&e)
	if cr, ok := o.topic().Range(at.Range); f.Found && e.Size > 0 && (!ok || at.Offset < cr.Start) {
		o.s.Fail("K5: n%d: the value of %s is at %d of %v, which was trimmed", p.n.Number, key, at.Offset, at.Range)
	}
}

// retained returns the segments of a range that have not been trimmed.
func (o *oracle) retained(cr *catalog.Range) (list []*segmentState) {
	for i := range cr.Segments {
		list = append(list, o.segments[cr.Segments[i].ID])
	}
	if cr.Open != nil {
		list = append(list, o.segments[cr.Open.ID])
	}
	return list
}

// checkIndexEntry compares a key's entry in the index with its last record.
func (o *oracle) checkIndexEntry(k *leader.KeyIndex, key string, last *keyhistory.Value) {
	if k.Counter.Index != nil {
		if got := k.Counter.Get([]byte(key)); got.Sum != last.Sum || got.Version != last.Version {
			o.s.Fail("K5: the compacted log yields %+v for %s, but the full log had %d at %v", got, key, last.Sum, last.Version)
		}
		return
	}
	a := k.Cache.Get([]byte(key), k.Clock())
	if a.Found != last.Live || last.Live && a.Item.Version != last.Version {
		o.s.Fail("K5: the compacted log yields %+v for %s, but the full log had %v, live %v", a, key, last.Version, last.Live)
	}
}
