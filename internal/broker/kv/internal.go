package kv

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/status"
)

// Change sets a key to a value, or deletes the key if Value is nil.
type Change struct{ Key, Value []byte }

// HasInternalCache reports whether the named internal cache exists.
func (k *Store) HasInternalCache(name string) bool {
	n, err := catalog.ParseInternalName(name)
	if err == nil {
		_, err = k.manager.LookupName(n)
	}
	return err == nil
}

// OpenInternalCache returns the named internal cache, creating its topic if necessary.
func (k *Store) OpenInternalCache(ctx context.Context, name string) (*InternalCache, error) {
	n, err := catalog.ParseInternalName(name)
	if err != nil {
		return nil, err
	}
	for {
		t, err := k.manager.LookupName(n)
		if err == nil {
			return &InternalCache{k, t}, nil
		}
		if status.CodeOf(err) != status.TopicNotFound {
			return nil, err
		}
		_, err = k.manager.Admin().Create(ctx, n, catalog.Cache, map[string]string{"max-value-bytes": "8128KiB"})
		if err != nil && status.CodeOf(err) != status.TopicExists {
			return nil, err
		}
	}
}

// InternalCache is a cache topic in which the brokers store their own state.
type InternalCache struct {
	all *Store
	t   *topics.Topic
}

// Change writes one key, and calls done within the leader's append timeout. It may run the commit on the
// calling goroutine, so it is meant for callers that wait for the result.
func (o *InternalCache) Change(w leader.KeyWrite, done func(KeyResult, error)) {
	w.Topic, w.Uncached = o.t.Name(), true
	o.all.manager.BatchWrites(func() { o.all.writeKey(o.t, w, done) })
}

// ChangeEach is like Change for many keys, which share a group commit. done is called once for each write, with
// its index, and may be called concurrently.
func (o *InternalCache) ChangeEach(writes []leader.KeyWrite, done func(int, KeyResult, error)) {
	o.all.manager.BatchWrites(func() {
		for i, w := range writes {
			w.Topic, w.Uncached = o.t.Name(), true
			o.all.writeKey(o.t, w, func(res KeyResult, err error) { done(i, res, err) })
		}
	})
}

// ID returns the ID of the cache's topic.
func (o *InternalCache) ID() ident.TopicID { return o.t.ID() }

// ChangeInOrder executes operations, which may form atomic groups, and passes the outcome of each to done. Like
// Change, it may run the commit on the calling goroutine.
func (o *InternalCache) ChangeInOrder(ops []leader.KeyWrite, done func([]leader.KeyOutcome)) {
	for i := range ops {
		ops[i].Topic, ops[i].Uncached = o.t.Name(), true
	}
	b := &WriteBatch{Ops: ops, topic: o.t}
	b.Done = func() { done(b.Outcomes) }
	o.all.manager.BatchWrites(func() {
		for _, q := range o.all.advance(b, nil) {
			q.send()
		}
	})
}

// ChangeAll applies the changes unconditionally, with one batch per range.
func (o *InternalCache) ChangeAll(changes []Change, done func(error)) {
	b := batch.NewBuilder(batch.Options{})
	for i := range changes {
		c := &changes[i]
		r := batch.Record{Key: c.Key, Value: c.Value, Kind: batch.Value, Time: o.all.manager.Clock().Timestamp()}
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

// Value returns the current value of a key.
func (o *InternalCache) Value(ctx context.Context, key []byte) (KeyValue, error) {
	return o.all.readKey(ctx, o.t, KeyRead{Key: key})
}

// Page returns one page of a scan. q.Topic is ignored.
func (o *InternalCache) Page(ctx context.Context, q KeyScan) (KeyPage, error) {
	q.Topic = o.t.Name()
	return o.all.scan(ctx, o.t, q)
}

func (o *InternalCache) rangeOf(key []byte) *topics.Range {
	return o.t.ActiveRange(keyspace.PositionOf(key))
}

// Home returns the ID of the remote broker that leads the key's range. It returns zero if the leader is local
// or unknown.
func (o *InternalCache) Home(key []byte) ident.StoreID {
	o.t.Refresh()
	r := o.rangeOf(key)
	return r.RemoteLeader()
}

// LeaderEpoch returns the epoch in which this process leads the key's range, or 0 if it does not hold a valid
// lease. Leadership is uninterrupted within an epoch.
func (o *InternalCache) LeaderEpoch(key []byte) ident.Epoch {
	part := o.rangeOf(key).LocalReplica()
	if part == nil {
		return 0
	}
	part.Lock()
	defer part.Unlock()
	if part.State() != quorum.Serving || !part.Leased() {
		return 0
	}
	return part.Epoch()
}
