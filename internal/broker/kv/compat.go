package kv

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/sequencer"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// A remote leader below feature.KeyBatches accepts only single puts, deletes and adds. During an upgrade,
// other operations are emulated with a read and a compare-and-set.

// emulate executes ops one at a time in a new goroutine, and then calls done with their outcomes. It stops
// early once the returned values reach leader.MaxReturnedBytes, so there may be fewer outcomes than operations.
func (k *Store) emulate(t *topics.Topic, ops []leader.KeyWrite, done func([]leader.KeyOutcome)) {
	k.manager.SpawnOr(func() {
		s := k.sequences.Get().(*sequencer.Serial)
		defer k.sequences.Put(s)
		var outcomes []leader.KeyOutcome
		for returned := 0; len(outcomes) < len(ops) && returned < leader.MaxReturnedBytes; {
			out := k.emulateOne(t, &ops[len(outcomes)], s)
			outcomes, returned = append(outcomes, out), returned+len(out.Bytes)
		}
		done(outcomes)
	}, func() { done(slices.Repeat([]leader.KeyOutcome{{Err: rpc.ErrClosed}}, len(ops))) })
}

func (k *Store) emulateOne(t *topics.Topic, w *leader.KeyWrite, s *sequencer.Serial) (out leader.KeyOutcome) {
	if err := k.check(t, w); err != nil {
		return leader.KeyOutcome{Err: err}
	}
	if !w.NeedsBatch(t.Info().Type) {
		out.Stored = len(w.Key) + len(w.Value)
		k.writeAndWait(t, *w, s, &out)
		return out
	}
	ctx, cancel := context.WithTimeoutCause(k.manager.Context(), leader.AppendTimeout, leader.ErrNoLeader)
	defer cancel()
	for ctx.Err() == nil {
		now, err := k.readOne(ctx, t, &KeyRead{Key: w.Key, Sum: t.Info().Type == catalog.Counter})
		if err != nil {
			return leader.KeyOutcome{Err: err}
		}
		// If the caller supplied a version condition, leave it to the leader to check. The write may be a retry
		// that was already applied, which would fail the condition here.
		op, at := *w, k.manager.Clock().Timestamp()
		op.IfVersion = ""
		next, write := op.Apply(&now, false, at, int(t.Info().Settings.MaxValueBytes), &out)
		if !write {
			return out
		}
		put := leader.KeyWrite{Key: w.Key, Value: next.Bytes, Condition: keyindex.Condition{IfAbsent: !now.Found, IfVersion: w.IfVersion}, Number: w.Number, ID: w.ID}
		if now.Found && w.IfVersion == "" {
			put.IfVersion = now.Version.String()
		}
		switch {
		case !next.Found:
			put.Change = leader.KeyDelete
		case next.Expiry != 0 && next.Expiry == now.Expiry:
			put.Expiry.Keep = true
		case next.Expiry != 0:
			put.Expiry.TTL = max(keyindex.TTL(next.Expiry-at), 1)
		}
		if k.writeAndWait(t, put, s, &out); status.CodeOf(out.Err) != status.ConditionFailed || w.IfVersion != "" {
			return out
		}
	}
	return leader.KeyOutcome{Err: status.New(status.Overloaded, "cannot update key %q: other writers changed it during every attempt", w.Key)}
}

// writeAndWait executes a single write idempotently and adds its result to out.
func (k *Store) writeAndWait(t *topics.Topic, w leader.KeyWrite, s *sequencer.Serial, out *leader.KeyOutcome) {
	if w.Number == nil {
		w.Number = s.Next(1)
	}
	done := make(chan struct{})
	k.writeKey(t, w, func(res KeyResult, err error) {
		defer close(done)
		if err != nil {
			*out = leader.KeyOutcome{Err: err}
			return
		}
		res.addTo(out, t.Info().Type)
	})
	<-done
}

// addTo copies the version, the sum and the deduplication details of a write's result into out.
func (res *KeyResult) addTo(out *leader.KeyOutcome, typ catalog.TopicType) {
	// The leader generated this version, so it always parses.
	out.Version, _ = keyindex.ParseVersion(res.Version)
	if out.Duplicate, out.ShortWindow = res.Repeated, res.ShortWindow; typ == catalog.Counter {
		out.Sum = res.Sum
	}
}
