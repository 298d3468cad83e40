package keys

import (
	"context"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/internal/topics"
	"github.com/quirelog/quire/status"
)

// Change gives a key a value, or none if that is nil.
type Change struct{ Key, Value []byte }

// HasOwnKeys says whether there is a cache of the broker's own of a name.
func (k *Keys) HasOwnKeys(name string) bool {
	n, err := catalog.ParseInternalName(name)
	if err == nil {
		_, err = k.base.LookupName(n)
	}
	return err == nil
}

// OwnKeys gives the keys of the broker's own cache of a name, which it creates if there is none.
func (k *Keys) OwnKeys(ctx context.Context, name string) (*OwnKeys, error) {
	n, err := catalog.ParseInternalName(name)
	if err != nil {
		return nil, err
	}
	for {
		t, err := k.base.LookupName(n)
		if err == nil {
			return &OwnKeys{k, t}, nil
		}
		if status.CodeOf(err) != status.TopicNotFound {
			return nil, err
		}
		_, err = k.base.Create(ctx, n, catalog.Cache, map[string]string{"max-value-bytes": "8128KiB"})
		if err != nil && status.CodeOf(err) != status.TopicExists {
			return nil, err
		}
	}
}

// OwnKeys are those of a cache that brokers have for themselves.
type OwnKeys struct {
	all *Keys
	t   *topics.Topic
}

// Change changes a key, for a caller that waits for the answer. That comes within leader.Patience.
func (o *OwnKeys) Change(w leader.KeyWrite, done func(KeyResult, error)) {
	w.Topic = o.t.Name()
	o.all.base.LeadAlone(func() { o.all.writeKey(o.t, w, false, done) })
}

// ChangeEach is Change for many keys, which share a commit round. done is called once for each write, with its
// index, and may be called concurrently.
func (o *OwnKeys) ChangeEach(writes []leader.KeyWrite, done func(int, KeyResult, error)) {
	o.all.base.LeadAlone(func() {
		for i, w := range writes {
			w.Topic = o.t.Name()
			o.all.writeKey(o.t, w, false, func(res KeyResult, err error) { done(i, res, err) })
		}
	})
}

// ChangeAll makes all changes in one batch for each range.
func (o *OwnKeys) ChangeAll(changes []Change, done func(error)) {
	b := batch.NewBuilder(batch.Options{})
	for i := range changes {
		c := &changes[i]
		r := batch.Record{Key: c.Key, Value: c.Value, Kind: batch.Value, Time: o.all.base.Clock().Timestamp()}
		if c.Value == nil {
			r.Kind = batch.Tombstone
		}
		if err := b.Add(&r); err != nil {
			done(leader.InvalidBatch(err))
			return
		}
	}
	a, err := o.t.Accept(b.Finish(), func(_ leader.Result, err error) { done(err) })
	if err != nil {
		done(err)
		return
	}
	o.t.Append(a)
}

// Value gives the value of a key.
func (o *OwnKeys) Value(ctx context.Context, key []byte) (KeyValue, error) {
	return o.all.readKey(ctx, o.t, KeyRead{Key: key})
}

// Page lists keys.
func (o *OwnKeys) Page(ctx context.Context, q KeyScan) (KeyPage, error) {
	q.Topic = o.t.Name()
	return o.all.scan(ctx, o.t, q)
}

func (o *OwnKeys) rangeOf(key []byte) *topics.Range { return o.t.ActiveRange(keyspace.PositionOf(key)) }

// Home is the store that leads the range of a key; zero if it is this one.
func (o *OwnKeys) Home(key []byte) ident.StoreID {
	o.t.Refresh()
	r := o.rangeOf(key)
	return r.Elsewhere()
}

// LeaderEpoch names the time for which this process has led the range of a key without a break, or is 0.
func (o *OwnKeys) LeaderEpoch(key []byte) ident.Epoch {
	part := o.rangeOf(key).Part()
	if part == nil {
		return 0
	}
	part.Lock()
	defer part.Leave()
	if part.State() != quorum.Serving || !part.Leased() {
		return 0
	}
	return part.Epoch()
}
