package queues

import (
	"testing"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// A scan of the schedule can return after its queue has closed.
func TestClosedQueueHoldsNoPrefetchMemory(t *testing.T) {
	buffer := prefetchBuffer{memory: &prefetchBudget{}}
	buffer.adopt(keyindex.Place{Offset: 1}, &quirev1.QueueRecord{Key: []byte("early")})
	buffer.close()
	buffer.adopt(keyindex.Place{Offset: 2}, &quirev1.QueueRecord{Key: []byte("late")})
	if used := buffer.memory.used.Load(); used != 0 {
		t.Errorf("%d bytes are in use, want 0", used)
	}
}
