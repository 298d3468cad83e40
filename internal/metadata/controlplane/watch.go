package controlplane

import (
	"context"

	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/status"
)

// watch waits for a command to be applied locally, regardless of which member proposes it or how often. It must
// be registered before the first attempt, because the state machine produces only one result per token.
type watch struct {
	group  multiraft.GroupID
	token  multiraft.Token
	answer any
	err    error // set if there is no result
	done   chan struct{}
}

func (w *watch) isDone() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

// wait waits for a command that is known to be committed to be applied locally.
func (w *watch) wait(ctx context.Context) (any, error) {
	select {
	case <-w.done:
		return w.result(errResultUnknown)
	case <-ctx.Done():
		return nil, errResultUnknown
	}
}

var errResultUnknown = status.New(status.Unknown, "the command is committed, but this store timed out waiting for its result")

// result returns the outcome of the awaited command. If an earlier attempt to propose it had an unknown
// outcome, any failure is reported as unknown too, because the command may still be applied on other members.
func (w *watch) result(ambiguous error) (any, error) {
	if w.err != nil && ambiguous != nil && !isAmbiguous(w.err) {
		return nil, status.New(status.Unknown, "%w", w.err)
	}
	return w.answer, w.err
}

// watches holds the callers that are waiting for one group's commands to be applied locally, by idempotency
// token.
type watches map[multiraft.Token]*watch

func (ws watches) end(t multiraft.Token, answer any, err error) {
	if w := ws[t]; w != nil {
		w.answer, w.err = answer, err
		close(w.done)
		delete(ws, t)
	}
}

func (ws watches) endAll(err error) {
	for t := range ws {
		ws.end(t, nil, err)
	}
}

// failSnapshotted fails the callers that are waiting for a command which this member received as part of a
// snapshot. A snapshot does not include the results of commands.
func (ws watches) failSnapshotted(applied *tokens) {
	for t := range ws {
		if applied.seen[t] {
			ws.end(t, nil, status.New(status.Unknown, "the command was applied, but its result is unknown because this store caught up from a snapshot"))
		}
	}
}

// watch starts waiting for the command with the given idempotency token to be applied locally. It returns nil
// if the driver has stopped.
func (d *Driver) watch(id multiraft.GroupID, t multiraft.Token) *watch {
	w := &watch{group: id, token: t, done: make(chan struct{})}
	if !d.inbox.post(func() {
		ws := d.watching(id)
		ws[t] = w
		if d.err != nil {
			ws.end(t, nil, d.err)
		}
	}) {
		return nil
	}
	return w
}

// unwatch stops waiting for a command that has not been applied yet.
func (d *Driver) unwatch(w *watch) {
	if !w.isDone() {
		d.inbox.post(func() { delete(d.watching(w.group), w.token) })
	}
}

// watching returns the callers that are waiting for a group's commands to be applied. They can register before
// this store is a member of the group.
func (d *Driver) watching(id multiraft.GroupID) watches {
	ws := d.watches[id]
	if ws == nil {
		ws = watches{}
		d.watches[id] = ws
	}
	return ws
}
