package producers

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
)

func effectID(entry ident.Offset) outbox.ID {
	return outbox.ID{Version: keyindex.Version{Epoch: 1, Offset: entry}}
}

// replayEffect replays a batch with the effect of one transaction, as a new leader does.
func (l *log) replayEffect(entry ident.Offset) {
	l.t.Helper()
	mark := outbox.Mark{KeyRange: l.keyRange, ID: effectID(entry)}
	b := batch.NewBuilder(batch.Options{Producer: new(mark.Fields())})
	if err := b.Add(&batch.Record{Sequence: outbox.FirstSequence}); err != nil {
		l.t.Fatal(err)
	}
	if err := l.Replay(b.Finish()); err != nil {
		l.t.Fatal(err)
	}
}

func (l *log) wantLastEffect(at ident.Position, entry ident.Offset) {
	l.t.Helper()
	if !l.Effects.Has(outbox.Source{}, at, effectID(entry)) || l.Effects.Has(outbox.Source{}, at, effectID(entry+1)) {
		l.t.Fatalf("range %v: the last applied effect at position %x is not %d: %+v", l.id, at, entry, l.Effects)
	}
}

func TestAppliedEffectsSurviveReplaySplitAndMerge(t *testing.T) {
	parent := newLog(t, New(1, keyspace.Full()))
	parent.replayEffect(3)
	parent.wantLastEffect(middle, 3)

	lower, upper := parent.split()
	lower.wantLastEffect(middle-1, 3)
	upper.wantLastEffect(middle, 3)

	lower.replayEffect(9)
	upper.replayEffect(5)
	both := merged(lower, upper)
	both.wantLastEffect(middle-1, 9)
	both.wantLastEffect(middle, 5)
}
