package controlplane

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/status"
)

// Propose commits a command through the leader of its vnode and waits until it is applied locally, so that View
// reflects it. The result is the same on every member.
//
// If there is no leader, or the leader changes, Propose retries until ctx is done. On a timeout or a local
// store failure, the error code gives the outcome: status.Unavailable means that the command was not and will
// not be applied, while status.Unknown and status.StoreFailed mean that it may be.
func (c *Control) Propose(ctx context.Context, cmd catalog.Command) (catalog.Result, error) {
	if c.suspended.Load() && catalog.NeedsWritable(cmd) {
		return catalog.Result{}, catalog.ErrReadOnly
	}
	b, err := catalog.MarshalCommand(cmd)
	if err != nil {
		return catalog.Result{}, err
	}
	var v catalog.Vnode
	if c.View(func(all *catalog.Catalog) { v, err = all.Route(cmd), all.Admit(cmd) }); err != nil {
		return catalog.Result{}, err
	}
	for {
		answer, err := c.Vnode(v).command(ctx, multiraft.Token(ident.NewIncarnation()), b)
		if err != nil {
			return catalog.Result{}, err
		}
		a, asked := answer.(applied), v
		if a.err != nil { // the vnode may just have split, so route again
			c.View(func(all *catalog.Catalog) { v = all.Route(cmd) })
		}
		if v == asked {
			return a.result, a.err
		}
	}
}

// Forwarded proposes a command that another member sent through Config.Forward. It succeeds only on the leader.
// A nil error means that the command is committed; the sender obtains the result when it applies the command
// itself. The caller must not modify command afterwards.
func (v Vnode) Forwarded(ctx context.Context, token multiraft.Token, command []byte) error {
	// An undecodable command must never enter the log, because it would stop every member.
	if _, err := catalog.UnmarshalCommand(command); err != nil {
		return status.New(status.InvalidArgument, "invalid forwarded command: %w", err)
	}
	_, err := v.c.driver.propose(ctx, v.group(), &proposal{token: token, data: command})
	if errors.Is(err, ErrRepeated) {
		return nil
	}
	return err
}

// withDefaultTimeout adds Config.Timeout to a context that has no deadline, unless this store is the group's
// only member.
func (v Vnode) withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	s, _ := v.c.driver.board.load(v.group())
	if _, ok := ctx.Deadline(); ok || s.alone {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, v.c.driver.cfg.Timeout)
}

// command proposes an encoded command, retrying until it is applied locally or ctx is done. All attempts use
// the same idempotency token, so the command is applied at most once. The result comes from whichever attempt
// is applied first.
func (v Vnode) command(ctx context.Context, token multiraft.Token, b []byte) (any, error) {
	ctx, cancel := v.withDefaultTimeout(ctx)
	defer cancel()
	w := v.c.driver.watch(v.group(), token)
	if w == nil {
		return nil, errClosed
	}
	defer v.c.driver.unwatch(w)
	var last, ambiguous error // ambiguous is the error of an attempt that may have taken effect
	for ctx.Err() == nil {
		s, changed := v.c.driver.board.load(v.group())
		last = v.try(ctx, w, s.leader, b)
		switch {
		case last == nil:
			return w.wait(ctx)
		case isAmbiguous(last):
			ambiguous = last
		case ambiguous == nil && status.CodeOf(last) != status.Unavailable && !w.isDone():
			return nil, last
		}
		select {
		case <-w.done:
			return w.result(ambiguous)
		case <-ctx.Done():
		case <-changed:
		case <-time.After(v.c.driver.cfg.Tick):
		}
	}
	if ambiguous != nil {
		return nil, status.New(status.Unknown, "timed out; the command may or may not have been applied: %w", ambiguous)
	}
	return nil, status.New(status.Unavailable, "timed out waiting for a leader to accept the command: %w", cmp.Or(last, ctx.Err()))
}

// isAmbiguous reports whether an operation that failed with err may still have taken effect.
func isAmbiguous(err error) bool {
	return status.Lookup(status.CodeOf(err)).Outcome == status.MaybeApplied
}

// try makes one attempt to propose a command. It forwards the command if another store is the leader, and
// otherwise proposes it locally, which fails if the group has no leader.
func (v Vnode) try(ctx context.Context, w *watch, leader ident.StoreID, b []byte) error {
	if v.c.forward == nil || leader.IsZero() || leader == v.c.driver.cfg.Host.Store {
		_, err := v.c.driver.propose(ctx, v.group(), &proposal{token: w.token, data: b})
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answer := make(chan error, 1)
	go func() { answer <- v.c.forward(ctx, leader, v.Number, w.token, b) }()
	for {
		s, changed := v.c.driver.board.load(v.group())
		// A store whose disk is full keeps forgetting the leader. Sending the command again each time would flood that.
		if s.leader != leader && !s.leader.IsZero() {
			cancel() // the old leader may never respond
			return <-answer
		}
		select {
		case err := <-answer:
			return err
		case <-w.done: // the command is often applied locally before the leader's response arrives
			cancel()
			return <-answer
		case <-changed:
		}
	}
}
