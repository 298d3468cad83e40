package controlplane

import (
	"errors"
	"iter"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
)

// headWindow limits the writes in flight while the initial contents of a new log are written.
const headWindow = 8

// head writes the initial contents of a new Raft log: each group's snapshot, followed by its later entries and
// hard state. They take effect atomically: replay ignores a log whose initial contents are incomplete. Its
// methods block on disk I/O.
type head struct {
	store *storage.Store
	log   *segmentLog
	w     recordWriter
	open  chan error
	wait  int
	err   error
}

func newHead(store *storage.Store, clock func() time.Time) (*head, error) {
	log, err := createLog(store, clock)
	if err != nil {
		return nil, err
	}
	h := &head{store: store, log: log, open: make(chan error, headWindow+1)}
	h.w.emit = h.append
	return h, nil
}

func (h *head) append(v []byte) error {
	h.waitPending(headWindow)
	if h.err != nil {
		return h.err
	}
	if err := h.log.append(v, func(err error) { h.open <- err }); err != nil {
		return err
	}
	h.wait++
	return nil
}

// waitPending waits until at most n writes are in flight.
func (h *head) waitPending(n int) {
	for ; h.wait > n; h.wait-- {
		if err := <-h.open; h.err == nil {
			h.err = err
		}
	}
}

// group writes this store's peer ID in a group and the group's snapshot.
func (h *head) group(id multiraft.GroupID, self multiraft.PeerID, m multiraft.Meta, payload iter.Seq[[]byte]) {
	h.w.self(id, self)
	if m.Index == 0 {
		return // a new member has no snapshot yet
	}
	h.w.payload(id, m, payload)
}

// rest writes the entries that follow a group's snapshot, and its hard state.
func (h *head) rest(id multiraft.GroupID, hard raftpb.HardState, es []raftpb.Entry) {
	h.w.entries(id, es)
	h.w.hard(id, hard)
}

// finish marks the log's initial contents as complete and waits until they are durable.
func (h *head) finish() error {
	h.w.headComplete()
	err := h.w.finish()
	h.waitPending(0)
	if err == nil {
		err = h.err
	}
	return err
}

// discard waits for the writes in flight and deletes the new log. It returns the given error, joined with any
// error from the deletion.
func (h *head) discard(why error) error {
	h.waitPending(0)
	return errors.Join(why, h.store.Delete(h.log.seg.Info().ID))
}
