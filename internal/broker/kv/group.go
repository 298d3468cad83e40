package kv

import (
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/cache"
)

// WriteGroup is a fast path that writes distinct keys of a cache with one batch per locally led range. A write
// that cannot take this path, for example because its leader is remote, its condition fails or there is no
// capacity, completes with unavailable and has no effect. The caller should retry it with WriteKey, which
// performs it or returns the real error. allDone is called once every write has completed.
func (k *Store) WriteGroup(topic string, writes []*leader.GroupWrite, allDone func()) {
	t, err := k.manager.Lookup(topic)
	if err != nil {
		leader.FailGroup(writes)
		allDone()
		return
	}
	info, level := t.Info(), k.manager.Level()
	groups, last := map[*topics.Range][]*leader.GroupWrite{}, (*topics.Range)(nil)
	group := make([]*leader.GroupWrite, 0, len(writes)) // writes for the range last
	for i, w := range writes {
		if w.Check(info.Type, &info.Settings) != nil || w.Change == leader.KeyTouch || level < 2 && w.NeedsLevel2(info.Type) != "" {
			leader.FailGroup(writes[i : i+1])
			continue
		}
		if r := t.ActiveRange(keyspace.PositionOf(w.Key)); r != last {
			if last != nil {
				groups[last], group = group, groups[r]
			}
			last = r
		}
		group = append(group, w)
	}
	if last != nil {
		groups[last] = group
	}
	end := tasks.Countdown(len(groups)+1, allDone)
	for r, group := range groups {
		left := group
		if r.RemoteLeader().IsZero() {
			left = r.AppendGroup(group, func(taken []*leader.GroupWrite, res leader.Result, err error) {
				k.completeGroup(r, taken, res, err)
				end()
			})
		}
		leader.FailGroup(left)
		if len(left) == len(group) {
			end()
		}
	}
	end()
}

// completeGroup completes writes that were appended in one batch. It caches the new values, because they are
// often read next.
func (k *Store) completeGroup(r *topics.Range, writes []*leader.GroupWrite, res leader.Result, err error) {
	for _, w := range writes {
		if err == nil && w.Change == leader.KeyPut && cache.ShortOf(w.Value, w.Expiry) == 0 { // short values are stored in the index itself
			id := valueIDOf(r.Topic(), keyspace.PositionOf(w.Key), w.Version)
			k.values.put(id, &KeyValue{Value: w.Value, Expiry: w.Expiry, Written: res.AppendTime})
		}
		w.Done(w.Version, err)
	}
}
