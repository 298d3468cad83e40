package queue_test

import (
	"encoding/hex"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/queue"
)

func TestVersion4HeaderMatchesFormat(t *testing.T) {
	at := cursors.Cursor{Entries: []cursors.Entry{{KeyRange: keyspace.Full(), Place: cursors.Place{Range: 1, Epoch: 1}}}}
	s := queue.New(queue.Settings{}, at)
	plain := s.Store(nil, 0, 0)
	if plain[0] != 2 {
		t.Errorf("a queue that was never paused has version %d, want 2", plain[0])
	}
	s.SetPaused(true)
	s.CommitReset(9, at, queue.Effect{Skipped: 3, Leased: 1}, 5)
	if err := s.ApplyReset(s); err != nil {
		t.Fatal(err)
	}
	stored := s.Store(nil, 0, 0)
	if got, want := hex.EncodeToString(stored), "04"+"05"+"0505"+"00"+"01"+"0903000100"+hex.EncodeToString(plain); got != want {
		t.Errorf("stored state = %s, want %s", got, want)
	}
	loaded, err := queue.Load(stored, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	if e, found := loaded.FindReset(9); !found || e.Skipped != 3 || !loaded.Paused || loaded.Generation != 5 {
		t.Errorf("loaded state = %+v", loaded.Control)
	}
	for n := range len(stored) {
		if _, err := queue.Load(stored[:n], 0, 0); err == nil {
			t.Errorf("a state truncated to %d bytes was accepted", n)
		}
	}
}

func TestReasonTallyIsBounded(t *testing.T) {
	var tally queue.ReasonTally
	for i := range queue.MaxTalliedReasons + 5 {
		tally.Add(queue.ReasonCount{Reason: fmt.Sprint(i), Count: 1})
	}
	tally.Add(queue.ReasonCount{Reason: "7", Count: 1})
	if counts := tally.Counts(); len(counts) != queue.MaxTalliedReasons || tally.Other != 5 || counts[0].Reason != "7" {
		t.Errorf("got %d reasons starting with %v, and %d others", len(counts), counts[0], tally.Other)
	}
}

func TestIdleConsumerIsForgotten(t *testing.T) {
	s := queue.New(queue.Settings{}, cursors.Cursor{})
	s.SeeConsumer(0, "idle")
	s.SeeConsumer(time.Second, "recent")
	s.ExpireConsumers(queue.ConsumerTimeout)
	if got := s.Consumers(); len(got) != 1 || got[0].Name != "recent" {
		t.Errorf("consumers = %v, want only recent", got)
	}
}
