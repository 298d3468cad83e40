package queue

import (
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/schedule"
)

// bytesPerCancel returns what one of n cancellations allocates, together with the write of the state that follows it. prepare gives
// the queue 2n jobs, and returns the function that cancels one.
func bytesPerCancel(n int, prepare func(s *State, jobs int) (cancel func(job int))) uint64 {
	s := New(Settings{}, start)
	cancel, order, state := prepare(s, 2*n), rand.New(rand.NewPCG(1, 1)).Perm(2*n), make([]byte, 0, 1<<20)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, job := range order[:n] {
		cancel(job)
		s.Store(state, 1, day)
	}
	runtime.ReadMemStats(&after)
	return (after.TotalAlloc - before.TotalAlloc) / uint64(n)
}

func TestCostOfCancellationDoesNotGrowWithEarlierOnes(t *testing.T) {
	for name, prepare := range map[string]func(*State, int) func(int){
		"unread": func(s *State, _ int) func(int) {
			return func(job int) { s.Overrides.Set(&LogRecord{Place: placeAt(job), Epoch: 1}, OverrideCancel) }
		},
		"parked": func(s *State, jobs int) func(int) {
			src, entries := &pages{all: map[schedule.PageID]*schedule.Page{}}, make([]schedule.Entry, jobs)
			for i := range entries {
				entries[i].Place, entries[i].Due = placeAt(i), day+ident.Timestamp(i)
			}
			takeIn(t, s, src, day, entries...)
			s.Schedule.KeysDeleted(jobs)
			return func(job int) {
				m := s.Schedule.Manifest()
				item, _, _ := m.Find(src, placeAt(job))
				edit, err := m.Remove(item)
				if s.Schedule.Recall(1, []schedule.Item{item}, edit); err != nil || !s.Cancel(day, placeAt(job)) {
					t.Fatalf("job %d was not canceled: %v", job, err)
				}
			}
		},
	} {
		if few, many := bytesPerCancel(300, prepare), bytesPerCancel(3000, prepare); many > 3*few/2 {
			t.Errorf("one of 300 cancellations of %s jobs allocates %d bytes, and one of 3,000 allocates %d", name, few, many)
		}
	}
}
