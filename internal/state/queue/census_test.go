package queue

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
)

const censusDay = ident.Timestamp(1 << 50)

// censusExample returns an ordered queue at time 0 with one record in each state. The retry is due after 5 s, and the delayed
// record after an hour.
func censusExample() *State {
	s := New(Settings{Ordered: true}, cursorAt(cursors.Place{Range: 1}))
	s.Ingest(0, FetchResult{Next: cursorAt(cursors.Place{Range: 1, Offset: 5}), Records: []FetchedRecord{
		{Place: placeAt(0), Key: 1},
		{Place: placeAt(1), Key: 1},
		{Place: placeAt(2), Key: 2},
		{Place: placeAt(3), Key: 3},
		{Place: placeAt(4), Key: 4, Due: censusDay.Add(time.Hour)},
	}})
	leases := s.Claim(1, 2, 24*time.Hour, anything)
	s.Nack(1, leases[0], Delay{Named: 5*time.Second - 1}, "")
	return s
}

func TestCensusGoesByDeadlinesWithoutTimers(t *testing.T) {
	s := censusExample()
	retryDue := censusDay.Add(5 * time.Second)
	for now, want := range map[time.Duration]Counts{
		time.Second:   {Ready: 1, Leased: 1, Delayed: 1, Retrying: 1, Blocked: 1},
		time.Minute:   {Ready: 2, Leased: 1, Delayed: 1, Blocked: 1, Since: retryDue},
		2 * time.Hour: {Ready: 3, Leased: 1, Blocked: 1, Since: retryDue},
	} {
		c := TakeCensus(s, now, censusDay.Add(now), Loss{})
		if c.Counts != want || len(c.Undated) != 2 || c.Undated[0] != placeAt(2) {
			t.Errorf("after %v: %+v with undated records %v, want %+v and the leased and the ready record", now, c.Counts, c.Undated, want)
		}
	}
}

func TestDueTimeOfRetrySurvivesStoring(t *testing.T) {
	for _, storedAt := range []time.Duration{time.Second, time.Minute} { // before and after the delay ends
		s := censusExample()
		s.Store(nil, 1, censusDay) // finds no due time
		s.Expire(storedAt)
		day := censusDay.Add(10 * time.Minute)
		loaded, err := Load(s.Store(nil, storedAt, censusDay.Add(storedAt)), 7*time.Second, day)
		if err != nil {
			t.Fatal(err)
		}
		if got := TakeCensus(loaded, 7*time.Second, day, Loss{}).Since; got != censusDay.Add(5*time.Second) {
			t.Errorf("stored after %v: the retry was due after %v, want 5s", storedAt, got.Sub(censusDay))
		}
	}
}

func TestDueTimesSectionHasStableEncoding(t *testing.T) {
	s := censusExample()
	s.markDue(s.records[placeAt(3)], time.Second)
	at := moment{1100 * time.Millisecond, censusDay}
	if got := appendDueTimes(nil, s, at); string(got) != "\x03\x64" {
		t.Errorf("section = %x, want 0364", got)
	}
}

func TestTallyAddsUp(t *testing.T) {
	stored := Census{Counts: Counts{Ready: 5, Retrying: 2, Since: 30}, Dying: 1, Dead: 4, Missed: 1, Unnoticed: 2}
	loaded := Census{Counts: Counts{Leased: 1, Blocked: 3, Since: 20}, Dead: ^uint64(0)} // it has redriven a letter of the other
	got := Tally([]Census{stored, loaded}, Counts{Ready: 10, Delayed: 7, Since: 40}, 4)
	want := Totals{Counts: Counts{Ready: 12, Leased: 4, Delayed: 7, Retrying: 2, Blocked: 3, Since: 20}, Depth: 29, Missed: 3, Dead: 3}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := Tally([]Census{loaded}, Counts{}, 9); got.Leased != 1 || got.Depth != 4 || got.Dead != 0 {
		t.Errorf("with leases that have ended since they were counted: got %+v", got)
	}
}
