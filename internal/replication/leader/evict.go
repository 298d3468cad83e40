package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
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
	err := r.appendEvictions(func(evict func([]byte)) bool {
		x.NextEvicted(evict)
		return x.Evicting()
	})
	return err == nil && x.Evicting()
}

// evictionPending reports whether the tombstones of the last pass are uncommitted, so that their keys still count as memory.
func (r *Leader) evictionPending() bool {
	_, committed, _ := r.log.Committed()
	return committed.End < min(r.keys.evictedUntil, r.log.Tail().End)
}

// appendEvictions appends one batch of tombstones. Each call of scanLeaf names the keys of one leaf of the index, and
// reports whether there are more leaves.
func (r *Leader) appendEvictions(scanLeaf func(evict func(key []byte)) (more bool)) (err error) {
	b := batch.NewBuilder(batch.Options{})
	rec := batch.Record{Kind: batch.Tombstone, Time: r.LogTime(), Headers: []record.Header{{Key: record.EvictedHeader, Value: []byte("true")}}}
	for leaves, more := 0, true; more && leaves < evictLeaves && b.Size() < evictBytes && err == nil; leaves++ {
		more = scanLeaf(func(key []byte) {
			if rec.Key = key; key == nil {
				rec.Key = []byte{} // nil would mean a record without a key
			}
			if err == nil {
				err = b.Add(&rec)
			}
		})
	}
	x, n := r.keys, b.Count()
	if err != nil || n == 0 {
		return err
	}
	err = r.AppendInternal(b.Finish(), n, func(err error) {
		if err == nil {
			r.cfg.Env.Evicted(n)
		}
	})
	x.evictedUntil = r.end
	return err
}

// RetentionEviction is a pass that deletes the keys of a cache whose records retention is about to remove. Readers
// that are up to date get no gap from a trim, so without these tombstones they would keep the keys for ever.
type RetentionEviction struct {
	r         *Leader
	epoch     ident.Epoch
	rollbacks int
	end       keyindex.Place
	next      []byte
	more      bool
}

// EvictBefore starts a pass over the keys that depend on records before a location, in that location's range. The leader
// must have a key index.
func (r *Leader) EvictBefore(end keyindex.Place) *RetentionEviction {
	return &RetentionEviction{r: r, epoch: r.log.Epoch(), rollbacks: r.rollbacks, end: end, more: r.keys.HasKeysBefore(end)}
}

// Step appends the next batch of tombstones, and reports whether the pass has finished. The driver must wait for the log to
// be committed between steps, so that nothing that the pass has relied on can be rolled back once it has finished. Step
// fails with ErrInterrupted if the range has changed.
func (e *RetentionEviction) Step() (finished bool, err error) {
	r := e.r
	switch {
	case r.changedSince(e.epoch, e.rollbacks):
		return false, ErrInterrupted
	case !e.more:
		return true, nil
	}
	return false, r.appendEvictions(func(evict func([]byte)) bool {
		e.next, e.more = r.keys.KeysBefore(e.end, e.next, evict)
		return e.more
	})
}
