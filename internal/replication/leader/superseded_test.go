package leader

import (
	"testing"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
)

// resignLog records whether the leader has resigned.
type resignLog struct {
	fakeLog
	resigned *bool
}

func (l resignLog) Resign() { *l.resigned = true }

func TestSupersededLeaderResignsAfterRecovery(t *testing.T) {
	_, w := serve(t, catalog.Counter)
	r := New(Config{Range: 1, KeyRange: keyspace.Full(), Self: self, Env: w, QueueBudget: NewBudget(1 << 20)})
	resigned := false
	r.Attach(resignLog{fakeLog{w}, &resigned})
	r.OnStateChange(quorum.Serving, 0)

	// While this leader recovers in epoch 1, the catalog reaches epoch 3, and so does the index.
	w.topic.Ranges[0].Epoch = 3
	keys := NewKeyIndex(w.topic, 1, keyspace.Full())
	if err := keys.BeginExtent(keyindex.Extent{Range: 1, KeyRange: keyspace.Full(), Epoch: 2, Base: 10}); err != nil {
		t.Fatal(err)
	}
	if !r.Recovered(1, RecoveredState{Producers: producers.New(1, keyspace.Full()), Keys: keys}, nil) || r.Serves() || !resigned {
		t.Errorf("serves %v, resigned %v; want the leader to resign", r.Serves(), resigned)
	}
}
