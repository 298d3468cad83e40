package keys

import (
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/reading/cache"
	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/internal/topics"
)

// WriteGroup changes different keys of a cache with one batch for each range that this broker leads. A change that it
// cannot make so ends with unavailable and had no effect: another broker has its range, its condition does not hold, or
// there is no room. WriteKey makes it, or says why not. landed is called when all have ended.
func (k *Keys) WriteGroup(topic string, writes []*leader.GroupWrite, landed func()) {
	t, err := k.base.Lookup(topic)
	if err != nil {
		leader.LeaveGroup(writes)
		landed()
		return
	}
	info, level := t.Info(), k.base.Level()
	groups, last := map[*topics.Range][]*leader.GroupWrite{}, (*topics.Range)(nil)
	group := make([]*leader.GroupWrite, 0, len(writes)) // of the last range
	for i, w := range writes {
		if w.Check(info.Type, &info.Settings) != nil || w.Change == leader.KeyTouch || level < 2 && w.NeedsLevel2(info.Type) != "" {
			leader.LeaveGroup(writes[i : i+1])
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
	end := tasks.Countdown(len(groups)+1, landed)
	for r, group := range groups {
		left := group
		if r.Elsewhere().IsZero() {
			left = r.AppendGroup(group, func(taken []*leader.GroupWrite, res leader.Result, err error) {
				k.wrote(r, taken, res, err)
				end()
			})
		}
		leader.LeaveGroup(left)
		if len(left) == len(group) {
			end()
		}
	}
	end()
}

// wrote answers changes that were made together. What was written is often read next.
func (k *Keys) wrote(r *topics.Range, writes []*leader.GroupWrite, res leader.Result, err error) {
	for _, w := range writes {
		if err == nil && w.Change == leader.KeyPut && cache.ShortOf(w.Value, w.Expiry) == 0 { // else the index has it
			id := valueOf(r.Topic(), keyspace.PositionOf(w.Key), w.Version)
			k.values.put(id, &KeyValue{Value: w.Value, Expiry: w.Expiry, Written: res.AppendTime})
		}
		w.Done(w.Version, err)
	}
}
