package client

import (
	"testing"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func TestLateAssignmentIsDroppedAndNewerOneIsKept(t *testing.T) {
	for pending, kept := range map[uint64]bool{6: false, 14: true} {
		m := &Member{generation: 13, changed: make(chan struct{})}
		m.noteAssignment(&quirev1.SyncGroupResponse{Turn: pending, Cursor: "pending"})
		m.noteAssignment(&quirev1.SyncGroupResponse{Turn: m.generation, Cursor: "current"})
		if got := m.next != nil; got != kept {
			t.Errorf("the assignment of generation %d is pending: %v, want %v", pending, got, kept)
		}
	}
}
