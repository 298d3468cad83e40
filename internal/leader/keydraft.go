package leader

import (
	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/producers"
	"github.com/quirelog/quire/internal/reading/cache"
	"github.com/quirelog/quire/internal/reading/counter"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// draft is a change of a key as it would be appended now, or why it is refused.
type draft struct {
	record batch.Record
	// sum is that of a counter after the change.
	sum     int64
	refused error
	// current is the version that the key has, as far as a refusal rests on it.
	current keytable.Version
}

// deltaMemory is that of the delta that was drafted last.
type deltaMemory struct {
	value   []byte
	headers [1]record.Header
}

// draft makes the record of a change that is appended at a time of the log. version is that of its condition. The record is
// valid until the next draft.
func (r *Range) draft(w *KeyWrite, version keytable.Version, at ident.Timestamp) (d draft, err error) {
	if r.keys.Counter.Index != nil {
		d.record = batch.Record{Key: w.Key, Time: at}
		err = r.draftCount(&d, w)
		return d, err
	}
	now, err := r.judgeKey(w, version, at)
	if err != nil {
		return d, err
	}
	if !now.Holds {
		d.current = now.Current
		d.refused = status.New(status.ConditionFailed, "the key has no value")
		if now.Current.Epoch != 0 {
			d.refused = status.New(status.ConditionFailed, "the key has a value of version %s", now.Current.String())
		}
		return d, nil
	}
	if d.record = w.cacheRecord(at); w.KeepTTL && now.Current != (keytable.Version{}) {
		d.record.Expiry = now.Expiry
	}
	return d, nil
}

// cacheRecord is that of a put or a delete.
func (w *KeyWrite) cacheRecord(at ident.Timestamp) batch.Record {
	if w.Change == KeyDelete {
		return batch.Record{Kind: batch.Tombstone, Key: w.Key, Time: at}
	}
	return batch.Record{Kind: batch.Value, Key: w.Key, Value: w.Value, Time: at, Expiry: w.expiry(at)}
}

// judgeKey says what a key of a cache has, if the change has to know, and whether its condition
// holds.
func (r *Range) judgeKey(w *KeyWrite, version keytable.Version, at ident.Timestamp) (now cache.Verdict, err error) {
	if !w.IfAbsent && version == (keytable.Version{}) && !w.KeepTTL {
		return cache.Verdict{Holds: true}, nil
	}
	cond := cache.Condition{Absent: w.IfAbsent, Version: version}
	if r.breaks(ruleKeyAppended) {
		return judgeCommitted(r.keys, w.Key, cond, at), nil
	}
	now = r.keys.Cache.Judge(w.Key, cond, at)
	if now.Tick {
		if err := r.logTime(at); err != nil {
			return now, err
		}
		now = r.keys.Cache.Judge(w.Key, cond, at)
	}
	return now, nil
}

// draftCount makes the record of a change of a counter. Each delta says when the counter expires,
// so that its last record has all there is to know of it.
func (r *Range) draftCount(d *draft, w *KeyWrite) (err error) {
	rec := &d.record
	if w.Change == KeyDelete {
		rec.Kind = batch.Tombstone
		return nil
	}
	now := r.keys.Counter.Present(w.Key, rec.Time)
	if r.breaks(ruleSumAppended) {
		now = r.keys.Counter.Get(w.Key)
	}
	if w.Change == KeyTouch && !now.Found {
		if r.keys.Counter.Present(w.Key, 0).Found {
			err = r.logTime(rec.Time)
		}
		d.refused = status.New(status.KeyNotFound, "there is no counter %q", w.Key)
		return err
	}
	if d.sum, d.refused = now.Plus(w.Delta); d.refused != nil {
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
