package session

import (
	"context"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/ownership"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// Service is the implementation of one kind of session.
type Service interface {
	// NewSession returns the handler and the outbox of a session whose state is not loaded yet. It must not block or
	// call the Table.
	NewSession(s *Session) (Handler, Outbox)
	// Remove deletes all stored data of a group or queue without loading it, and closes its session if there is one.
	// entry is the state in its directory entry, which may be nil or corrupt.
	Remove(ctx context.Context, key, entry []byte) error
}

// Handler holds the decoded state of a session, and serves its requests. Encode, OnDurable, OnClose and Notify are
// called with the session's lock held, and the other methods without it.
type Handler interface {
	// Restore initializes the state from its stored encoding, or creates a new state if that is nil.
	Restore(ctx context.Context, stored []byte) (Restored, error)
	// Reconcile adjusts a state that comes from a backup or was repaired, before it is first written.
	Reconcile(ctx context.Context) error
	// Encode appends the state to b.
	Encode(b []byte) []byte
	// Serve handles a request.
	Serve(ctx context.Context, m wire.Message) (wire.Message, error)
	// Delete permanently deletes the group or queue.
	Delete(ctx context.Context) error
	// Maintain is called periodically.
	Maintain()
	// Notify wakes the requests that are waiting for a state change.
	Notify()
	Hooks
}

// Restored describes the state that Handler.Restore has decoded.
type Restored struct {
	// Repaired is true if the stored state was corrupt.
	Repaired bool
	// HandedOver is true if the stored state has leases that only the next owner may continue.
	HandedOver bool
}

// Hooks are the optional methods of a Handler. NoHooks implements them for a handler that needs none.
type Hooks interface {
	// OnTakeover is called once this broker has taken ownership by writing the state, before it serves any
	// request.
	OnTakeover(ctx context.Context) error
	// OnDurable is called once the last result of Encode is durable.
	OnDurable()
	// OnClose is called once, when this broker gives up ownership because of err.
	OnClose(err error)
	// Admit returns an error if the request was routed to the wrong shard of a queue.
	Admit(part rq.Part, m wire.Message) error
	// Pinned reports whether the state must stay in its store.
	Pinned() bool
}

// NoHooks implements Hooks with methods that do nothing.
type NoHooks struct{}

func (NoHooks) OnTakeover(context.Context) error  { return nil }
func (NoHooks) OnDurable()                        {}
func (NoHooks) OnClose(error)                     {}
func (NoHooks) Admit(rq.Part, wire.Message) error { return nil }
func (NoHooks) Pinned() bool                      { return false }

// Observer follows the stored states of all sessions, in order to record their history. Only History may block, or take a
// session's lock.
type Observer interface {
	// OnLoad is called when a session has read its state, which is absent for a new group or queue.
	OnLoad(s *Target, stored *ownership.Stored)
	// OnWrite is called after each durable write. changed is false if the write only took ownership of the stored state.
	OnWrite(s *Target, version string, changed bool)
	// OnDelete is called when a session closes because its group or queue is being deleted.
	OnDelete(s *Target)
	// OnShardChange is called for the first shard of a queue when another one has changed.
	OnShardChange(s *Target)
	// History serves a request for a group or queue that this broker owns.
	History(ctx context.Context, s *Target, m *quirev1.ReaderHistoryRequest) (*quirev1.ReaderHistoryResponse, error)
}

// Outbox holds a session's unfinished transactions, whose entries are stored atomically with its state. Take and
// Abandon are called with the session's lock held, and the other methods without it.
type Outbox interface {
	// Load reads the entries of earlier sessions. It is called once those are fenced.
	Load(ctx context.Context) error
	// Take selects the entries to store with the state that has just been encoded, and reports whether there are any.
	// If so, the session writes that state with Put.
	Take() bool
	// Put is like statestore.Store.Put, and also stores the selected entries.
	Put(key, value []byte, version string) (string, error)
	// AwaitEmpty waits until no entry is stored or in flight.
	AwaitEmpty(ctx context.Context) error
	// Abandon is called when the session closes.
	Abandon()
}

// NoOutbox is the Outbox of a session that has no transactions.
type NoOutbox struct{}

func (NoOutbox) Load(context.Context) error       { return nil }
func (NoOutbox) Take() bool                       { return false }
func (NoOutbox) AwaitEmpty(context.Context) error { return nil }
func (NoOutbox) Abandon()                         {}

// Put is never called, because Take selects nothing.
func (NoOutbox) Put(_, _ []byte, _ string) (string, error) { return "", coord.ErrUnexpectedRequest }
