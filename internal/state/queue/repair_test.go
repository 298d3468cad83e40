package queue

import (
	"os"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func placeAt(offset int) keyindex.Place {
	return keyindex.Place{Range: 1, Offset: ident.Offset(offset)}
}

// Release dae24d8e wrote these states after it had taken the records 6 to 9 from the schedule, read 0 to 9 from the log,
// and rejected record 1.
func TestStateWithDuplicatesIsRepaired(t *testing.T) {
	for _, name := range []string{"plain", "ordered", "handed-over", "acked"} {
		t.Run(name, func(t *testing.T) {
			stored, err := os.ReadFile("testdata/duplicates/" + name + ".state")
			if err != nil {
				t.Fatal(err)
			}
			s, repaired, err := LoadOrRepair(stored, 1, 1000)
			if err != nil || !repaired {
				t.Fatalf("repaired = %v, %v", repaired, err)
			}
			if s, err = Load(s.Store(nil, 1, 1000), 1, 1000); err != nil {
				t.Fatal(err)
			}
			if want := (Settings{MaxAttempts: 7, Ordered: name == "ordered", Backoff: 3 * time.Second}); s.Settings != want {
				t.Errorf("settings %+v, want %+v", s.Settings, want)
			}
			if s.Open() != 10 || s.Ready() != 9 || !s.IsDying(placeAt(1)) {
				t.Errorf("%d records are open and %d ready, want 10 and all but the rejected one", s.Open(), s.Ready())
			}
			for i := range 10 {
				if scheduled := s.Due(placeAt(i)) > 0; scheduled != (i >= 6) {
					t.Errorf("record %d: has a copy in the schedule = %v", i, scheduled)
				}
			}
		})
	}
}

func TestRepairLosesNoRecord(t *testing.T) {
	whole := example()
	stored := whole.Store(nil, 1, day)
	for n := range len(stored) {
		s, _, err := LoadOrRepair(stored[:n], 1, day)
		for p := range whole.records {
			if err == nil && !s.Has(p) {
				t.Errorf("the first %d of %d bytes load as a queue without record %v", n, len(stored), p)
			}
		}
	}
}

func TestRecordFromScheduleAndLogIsHeldOnce(t *testing.T) {
	at := cursorAt(cursors.Place{Range: 1, Epoch: 1, Offset: 2})
	s := New(Settings{}, at)
	openKeyed(s, 1, FetchedRecord{Place: placeAt(0), Due: 5})
	s.Ingest(1, FetchResult{Records: []FetchedRecord{{Place: placeAt(0)}, {Place: placeAt(1)}}, Next: at})
	if leases := s.Claim(2, 10, time.Minute, anything); len(leases) != 2 {
		t.Errorf("leased %+v, want each record once", leases)
	}
	if _, err := Load(s.Store(nil, 2, day), 2, day); err != nil {
		t.Error(err)
	}
}
