package controlplane

import (
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/multiraft"
)

// groupStatus is the part of a group's state that other goroutines may read.
type groupStatus struct {
	// leader is the group's leader, or zero if none is known. It also stays zero until this member has received
	// its first snapshot, so that no command is forwarded before then. Such a command could come back as part
	// of that snapshot, and its result would be lost.
	leader ident.StoreID
	// alone is set if this store is the leader and only member, and has applied every acknowledged entry.
	alone   bool
	members multiraft.Membership
}

// statusBoard publishes the status of each group and collects pending Barrier calls, so that neither requires a
// round trip to the driver goroutine.
type statusBoard struct {
	mu           sync.Mutex
	statuses     map[multiraft.GroupID]groupStatus
	pendingReads map[multiraft.GroupID]*readBatch
	// changed is closed and replaced whenever a status changes.
	changed chan struct{}
}

func newStatusBoard() statusBoard {
	return statusBoard{
		statuses: map[multiraft.GroupID]groupStatus{}, pendingReads: map[multiraft.GroupID]*readBatch{},
		changed: make(chan struct{}),
	}
}

// load returns a group's status and a channel that is closed when any status changes.
func (b *statusBoard) load(id multiraft.GroupID) (groupStatus, <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.statuses[id], b.changed
}

func (b *statusBoard) publish(id multiraft.GroupID, s groupStatus) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.statuses[id] = s
	close(b.changed)
	b.changed = make(chan struct{})
}

// publishStatus publishes the group's status if it has changed.
func (d *Driver) publishStatus(p *replica) {
	s := groupStatus{
		leader: p.leader, members: p.meta.Membership,
		// A leader that has applied an entry of its own term has also applied all acknowledged entries.
		alone: p.leading && p.alone() && p.meta.Term == p.term,
	}
	if p.meta.Index == 0 {
		s.leader = ident.StoreID{}
	}
	if p.published && s.leader == p.status.leader && s.alone == p.status.alone {
		return
	}
	p.published, p.status = true, s
	d.board.publish(p.id, s)
}
