package controlplane

import (
	"testing"

	"github.com/quirelog/quire/internal/metadata/multiraft"
)

// The host completes a read as soon as a snapshot covering its index is being written. The state machine is
// restored only after that write, so the barrier must keep waiting.
func TestBarrierWaitsForSnapshotInstall(t *testing.T) {
	p := &replica{id: Root, read: &readBatch{number: 1, done: make(chan struct{})}}
	d := &Driver{board: newStatusBoard(), replicas: map[multiraft.GroupID]*replica{Root: p}}
	answer, l := multiraft.Read{Group: Root, ID: 1, Index: 5}, p.read
	p.meta.Index = 4
	if d.onReadIndex(answer); p.read != l {
		t.Error("barrier completed before the state machine caught up")
	}
	p.meta.Index = 5
	if d.onReadIndex(answer); p.read != nil {
		t.Error("barrier did not complete")
	}
	<-l.done
}
