package redis

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Writes to keys with a remote leader are normally forwarded one at a time, because the leader must evaluate
// each of them. Writes that need no evaluation are ordinary records, so they can be forwarded as one batch per
// range.

// isPlainWrite reports whether a write needs no evaluation by the leader: it has no condition and no TTL, which
// would depend on the leader's clock.
func isPlainWrite(g *leader.GroupWrite) bool {
	return g.If == keyindex.Version{} && !g.IfAbsent && g.TTL == 0 && !g.KeepTTL
}

// forward sends the plain writes in group to their remote leaders and returns the remaining writes. It calls
// done once all forwarded writes have completed.
func (w *writer) forward(group []*leader.GroupWrite, done func()) (rest []*leader.GroupWrite) {
	t, err := w.broker.Lookup(group[0].Topic)
	elsewhere := func(r *topics.Range) bool { return !r.RemoteLeader().IsZero() }
	if err != nil || !slices.ContainsFunc(t.ActiveRanges(), elsewhere) {
		done()
		return group
	}
	parts := map[*topics.Range][]*leader.GroupWrite{}
	for _, g := range group {
		if r := t.ActiveRange(keyspace.PositionOf(g.Key)); isPlainWrite(g) && elsewhere(r) {
			parts[r] = append(parts[r], g)
		} else {
			rest = append(rest, g)
		}
	}
	end := tasks.Countdown(len(parts)+1, done)
	for _, part := range parts {
		w.produce(part, end)
	}
	end()
	return rest
}

// produce appends writes to one range as a single batch and calls end when it completes. If the batch fails
// without effect, each write is handed back to be retried individually.
func (w *writer) produce(part []*leader.GroupWrite, end func()) {
	by, as := w.sequencer.next(uint64(len(part)))
	b := batch.NewBuilder(batch.Options{Producer: as})
	now := w.broker.Now()
	for i, g := range part {
		r := batch.Record{Kind: batch.Value, Key: g.Key, Value: g.Value, Time: now, Sequence: as.First + uint64(i)}
		if g.Change == leader.KeyDelete {
			r.Kind, r.Value = batch.Tombstone, nil
		}
		if b.Add(&r) != nil { // the individual retry reports the actual error
			w.sequencer.complete(by, as.First)
			leader.FailGroup(part)
			end()
			return
		}
	}
	w.broker.Produce(topics.ProduceRequest{Topic: part[0].Topic, Batch: b.Finish()}, func(res leader.Result, err error) {
		w.sequencer.complete(by, as.First)
		end()
		if err != nil && status.Lookup(status.CodeOf(err)).Outcome == status.NotApplied {
			leader.FailGroup(part)
			return
		}
		for i, g := range part {
			g.Done(keyindex.Version{Epoch: res.Version.Epoch, Offset: res.Version.Offset - ident.Offset(len(part)-1-i)}, err)
		}
	})
}
