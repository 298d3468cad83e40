package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/record"
)

const (
	// evictBytes and evictLeaves limit one step of an eviction: the size of its batch, and the leaves of the index that
	// it scans.
	evictBytes  = 32 << 10
	evictLeaves = 512
	// recordsPerEviction is the number of appended records that pay for one more step of an eviction.
	recordsPerEviction = 128
	// recordsPerPurgedLeaf is the number of appended records that pay for purging one more leaf. A pass over the index
	// then ends before it has grown by a tenth.
	recordsPerPurgedLeaf = 4
)

// KeyPressure tells a range how to relieve the memory of the key indexes.
type KeyPressure struct {
	// Short is set if dead keys should be removed without delay.
	Short bool
	// Evict is the fraction of its keys that a cache must evict, or zero.
	Evict float64
}

// relieveKeyMemory removes dead and evicted keys in proportion to the append that was just made. Writers can add keys
// faster than periodic maintenance removes them, so they must do that work themselves.
func (r *Leader) relieveKeyMemory(a *Append) {
	pressure := r.cfg.Env.KeyPressure()
	records, bytes := max(a.Records, len(a.Ops)), int(a.Size())
	if pressure.Short {
		r.keys.purgeAhead(1 + records/recordsPerPurgedLeaf)
	}
	if pressure.Evict > 0 {
		for steps := 1 + records/recordsPerEviction + 2*bytes/evictBytes; steps > 0 && r.Evict(pressure.Evict); steps-- {
		}
	}
}

// Evict deletes some of the least recently written keys of a cache, and reports whether the current pass has more. If no
// pass is in progress and the fraction is positive, it begins one for that part of the keys.
func (r *Leader) Evict(fraction float64) (more bool) {
	x := r.keys
	if x == nil || !r.Serves() || !r.cfg.Env.Topic().Settings.Evict {
		return false
	}
	if !x.Evicting() && fraction > 0 && !r.evictionPending() {
		x.BeginEviction(fraction)
	}
	if !x.Evicting() {
		return false
	}
	b := batch.NewBuilder(batch.Options{})
	if err := x.addEvictions(b, r.LogTime()); err != nil || b.Count() == 0 {
		return err == nil && x.Evicting()
	}
	n := b.Count()
	err := r.AppendInternal(b.Finish(), n, func(err error) {
		if err == nil {
			r.cfg.Env.Evicted(n)
		}
	})
	x.evictedUntil = r.end
	return err == nil && x.Evicting()
}

// evictionPending reports whether the tombstones of the last pass are uncommitted, so that their keys still count as memory.
func (r *Leader) evictionPending() bool {
	_, committed, _ := r.log.Committed()
	return committed.End < min(r.keys.evictedUntil, r.log.Tail().End)
}

// addEvictions adds the tombstones of the next keys of the eviction pass to b.
func (x *KeyIndex) addEvictions(b *batch.Builder, at ident.Timestamp) (err error) {
	rec := batch.Record{Kind: batch.Tombstone, Time: at, Headers: []record.Header{{Key: record.EvictedHeader, Value: []byte("true")}}}
	for leaves := 0; x.Evicting() && leaves < evictLeaves && b.Size() < evictBytes && err == nil; leaves++ {
		x.NextEvicted(func(key []byte) {
			if rec.Key = key; key == nil {
				rec.Key = []byte{} // nil would mean a record without a key
			}
			if err == nil {
				err = b.Add(&rec)
			}
		})
	}
	return err
}
