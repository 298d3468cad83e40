package redis

import (
	"slices"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/internal/topics"
	"github.com/quirelog/quire/status"
)

// Changes of keys whose leader is another broker go there one by one, since each is judged there. Those that need no
// judgement are records like any other, and go as one batch.

// plain says whether a change needs no judgement of the leader: it has no condition, and no expiry, which is counted by the
// leader's clock.
func plain(g *leader.GroupWrite) bool {
	return g.If == keytable.Version{} && !g.IfAbsent && g.TTL == 0 && !g.KeepTTL
}

// forward sends what it can of a group to other brokers, and gives the rest. landed is called when all that was sent has
// its outcome.
func (w *writer) forward(group []*leader.GroupWrite, landed func()) (rest []*leader.GroupWrite) {
	t, err := w.broker.Lookup(group[0].Topic)
	elsewhere := func(r *topics.Range) bool { return !r.Elsewhere().IsZero() }
	if err != nil || !slices.ContainsFunc(t.ActiveRanges(), elsewhere) {
		landed()
		return group
	}
	parts := map[*topics.Range][]*leader.GroupWrite{}
	for _, g := range group {
		if r := t.ActiveRange(keyspace.PositionOf(g.Key)); plain(g) && elsewhere(r) {
			parts[r] = append(parts[r], g)
		} else {
			rest = append(rest, g)
		}
	}
	end := tasks.Countdown(len(parts)+1, landed)
	for _, part := range parts {
		w.produce(part, end)
	}
	end()
	return rest
}

// produce appends changes as one batch.
func (w *writer) produce(part []*leader.GroupWrite, end func()) {
	by, as := w.numbers.next(uint64(len(part)))
	b := batch.NewBuilder(batch.Options{Producer: as})
	now := w.broker.Now()
	for i, g := range part {
		r := batch.Record{Kind: batch.Value, Key: g.Key, Value: g.Value, Time: now, Sequence: as.First + uint64(i)}
		if g.Change == leader.KeyDelete {
			r.Kind, r.Value = batch.Tombstone, nil
		}
		if b.Add(&r) != nil { // it is refused when it goes alone, with the reason
			w.numbers.settle(by, as.First)
			leader.LeaveGroup(part)
			end()
			return
		}
	}
	w.broker.Produce(topics.ProduceRequest{Topic: part[0].Topic, Batch: b.Finish()}, func(res leader.Result, err error) {
		w.numbers.settle(by, as.First)
		end()
		if err != nil && status.Lookup(status.CodeOf(err)).Outcome == status.No {
			leader.LeaveGroup(part)
			return
		}
		for i, g := range part {
			g.Done(keytable.Version{Epoch: res.Version.Epoch, Offset: res.Version.Offset - ident.Offset(len(part)-1-i)}, err)
		}
	})
}
