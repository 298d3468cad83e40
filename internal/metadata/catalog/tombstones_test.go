package catalog

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
)

func TestOldTombstonesAreDropped(t *testing.T) {
	s := New()
	for n, second := range []ident.Timestamp{1000, 0, 10, 70} { // the first was deleted under a wrong clock
		encoded, err := MarshalCommand(DeleteTopic{Topic: numbered(n), Deleted: second * 1e6, TombstoneSeconds: 60})
		if err != nil {
			t.Fatal(err)
		}
		remove, err := UnmarshalCommand(encoded)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []Command{createNumbered(n, s.Deletions()), remove} {
			if _, err := s.Apply(c); err != nil {
				t.Fatal(err)
			}
		}
	}
	loaded, err := load(snapshot(s))
	if err != nil || s.minVersion() != 10 {
		t.Fatalf("the snapshot has version %d, and loads with the error %v", s.minVersion(), err)
	}
	for n, want := range []bool{false, false, true, true} {
		if _, kept := loaded.Deleted(numbered(n)); kept != want {
			t.Errorf("deleted topic %d is remembered: %v, want %v", n, kept, want)
		}
	}
	conflict(t, loaded, createNumbered(1, 1)) // a late duplicate must not revive a forgotten topic
}
