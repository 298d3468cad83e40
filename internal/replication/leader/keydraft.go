package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/counter"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// draft is the record that a key write would append now, or the reason for rejecting the write.
type draft struct {
	record batch.Record
	// sum is the counter's value after the write.
	sum       int64
	rejection error
	// current is the key's current version, if a condition failed.
	current keyindex.Version
}

// deltaBuffer is the reusable memory of the last drafted counter delta.
type deltaBuffer struct {
	value   []byte
	headers [1]record.Header
}

// draft builds the record for a key write at log time at. version is the version that its condition requires,
// or zero. The record is valid until the next call.
func (r *Leader) draft(w *KeyWrite, version keyindex.Version, at ident.Timestamp) (d draft, err error) {
	if r.keys.Counter.Index != nil {
		d.record = batch.Record{Key: w.Key, Time: at}
		err = r.draftCount(&d, w)
		return d, err
	}
	now, err := r.checkKeyCondition(w, version, at)
	if err != nil {
		return d, err
	}
	if !now.Holds {
		d.current = now.Current
		d.rejection = status.New(status.ConditionFailed, "the key has no value")
		if now.Current.Epoch != 0 {
			d.rejection = status.New(status.ConditionFailed, "the key's current value has version %s", now.Current.String())
		}
		return d, nil
	}
	if d.record = w.cacheRecord(at); w.KeepTTL && now.Current != (keyindex.Version{}) {
		d.record.Expiry = now.Expiry
	}
	return d, nil
}

// cacheRecord returns the record for a put or a delete.
func (w *KeyWrite) cacheRecord(at ident.Timestamp) batch.Record {
	if w.Change == KeyDelete {
		return batch.Record{Kind: batch.Tombstone, Key: w.Key, Time: at}
	}
	return batch.Record{Kind: batch.Value, Key: w.Key, Value: w.Value, Time: at, Expiry: w.expiry(at)}
}

// checkKeyCondition evaluates a cache write's condition against all appended records, committed or not. It
// skips the lookup if the write does not need the key's state. If the result depends on an expiry that log time
// has not reached, it first appends a time record.
func (r *Leader) checkKeyCondition(w *KeyWrite, version keyindex.Version, at ident.Timestamp) (now cache.Decision, err error) {
	if !w.IfAbsent && version == (keyindex.Version{}) && !w.KeepTTL {
		return cache.Decision{Holds: true}, nil
	}
	cond := cache.Condition{Absent: w.IfAbsent, Version: version}
	if r.breaks(ruleKeyAppended) {
		return checkCommitted(r.keys, w.Key, cond, at), nil
	}
	now = r.keys.Cache.Evaluate(w.Key, cond, at)
	if now.Tick {
		if err := r.appendTimeRecord(at); err != nil {
			return now, err
		}
		now = r.keys.Cache.Evaluate(w.Key, cond, at)
	}
	return now, nil
}

// draftCount builds the record for a counter write. Every delta carries the counter's expiry and sum, so the
// last record fully describes the counter.
func (r *Leader) draftCount(d *draft, w *KeyWrite) (err error) {
	rec := &d.record
	if w.Change == KeyDelete {
		rec.Kind = batch.Tombstone
		return nil
	}
	now := r.keys.Counter.LatestSum(w.Key, rec.Time)
	if r.breaks(ruleSumAppended) {
		now = r.keys.Counter.Get(w.Key)
	}
	if w.Change == KeyTouch && !now.Found {
		if r.keys.Counter.LatestSum(w.Key, 0).Found {
			err = r.appendTimeRecord(rec.Time)
		}
		d.rejection = status.New(status.KeyNotFound, "counter %q not found", w.Key)
		return err
	}
	if d.sum, d.rejection = now.Plus(w.Delta); d.rejection != nil {
		return nil
	}
	m := &r.keys.delta
	m.value, m.headers[0] = counter.AppendNumber(m.value[:0], w.Delta), producers.SumHeader(m.headers[0].Value[:0], d.sum)
	rec.Kind, rec.Value, rec.Headers, rec.Expiry = batch.Delta, m.value, m.headers[:], w.expiry(rec.Time)
	if w.Change == KeyAdd && now.Found && (w.TTL == 0 || w.KeepTTL) {
		rec.Expiry = now.Expiry
	}
	return nil
}
