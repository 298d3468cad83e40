package control

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/consensus"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/status"
)

// Propose makes a command durable on a majority and applies it, whichever member
// leads. The answer is that of the catalog here, which is the same everywhere, and
// View has the change.
//
// Without a leader, or when one is lost on the way, it is tried again until ctx
// ends. Then, and when this store has failed, the error says whether the command
// may have been applied, or may yet be: status.Unavailable is no, and
// status.Unknown and status.StoreFailed are perhaps.
func (c *Control) Propose(ctx context.Context, cmd catalog.Command) (catalog.Result, error) {
	b, err := catalog.MarshalCommand(cmd)
	if err != nil {
		return catalog.Result{}, err
	}
	var v catalog.Vnode
	if c.View(func(all *catalog.Catalog) { v, err = all.Route(cmd), all.Admit(cmd) }); err != nil {
		return catalog.Result{}, err
	}
	for {
		answer, err := c.Vnode(v).command(ctx, consensus.Token(ident.NewIncarnation()), b)
		if err != nil {
			return catalog.Result{}, err
		}
		a, asked := answer.(applied), v
		if a.err != nil { // perhaps by a vnode that was split a moment before
			c.View(func(all *catalog.Catalog) { v = all.Route(cmd) })
		}
		if v == asked {
			return a.result, a.err
		}
	}
}

// Forwarded proposes what another member's Config.Forward has brought. Only a
// leader takes it. Nil says that the command is committed; what the catalog
// answered, the other one finds out by itself. The command is not to be changed
// any more.
func (v Vnode) Forwarded(ctx context.Context, token consensus.Token, command []byte) error {
	// What cannot be read must not get into the log: it would stop every member.
	if _, err := catalog.UnmarshalCommand(command); err != nil {
		return status.New(status.InvalidArgument, "a forwarded command: %w", err)
	}
	_, err := v.c.driver.propose(ctx, v.group(), &proposal{token: token, data: command})
	if errors.Is(err, ErrRepeated) {
		return nil
	}
	return err
}

// bounded gives a context without a deadline one, unless nobody else is to be
// waited for.
func (v Vnode) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	s, _ := v.c.driver.board.see(v.group())
	if _, ok := ctx.Deadline(); ok || s.alone {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, v.c.driver.cfg.Patience)
}

// command has a command applied. All tries have one token, so that it is applied
// once, and one watch, which hears of the first of them that was.
func (v Vnode) command(ctx context.Context, token consensus.Token, b []byte) (any, error) {
	ctx, cancel := v.bounded(ctx)
	defer cancel()
	w := v.c.driver.watch(v.group(), token)
	if w == nil {
		return nil, errClosed
	}
	defer v.c.driver.unwatch(w)
	var last, doubt error // doubt is of a try that may have had its effect
	for ctx.Err() == nil {
		s, changed := v.c.driver.board.see(v.group())
		last = v.try(ctx, w, s.leader, b)
		switch {
		case last == nil:
			return w.wait(ctx)
		case perhaps(last):
			doubt = last
		case doubt == nil && status.CodeOf(last) != status.Unavailable && !w.over():
			return nil, last
		}
		select {
		case <-w.done:
			return w.result(doubt)
		case <-ctx.Done():
		case <-changed:
		case <-time.After(v.c.driver.cfg.Tick):
		}
	}
	if doubt != nil {
		return nil, status.New(status.Unknown, "it is not known in time whether the command is applied: %w", doubt)
	}
	return nil, status.New(status.Unavailable, "nobody took the command in time: %w", cmp.Or(last, ctx.Err()))
}

// perhaps says whether what ended with an error may have had its effect.
func perhaps(err error) bool { return status.Lookup(status.CodeOf(err)).Outcome == status.Maybe }

// try proposes a command once: at the leader if that is another store, or else
// here, where a group that has no leader refuses it.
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
		s, changed := v.c.driver.board.see(v.group())
		if s.leader != leader {
			cancel() // it may hang for ever
			return <-answer
		}
		select {
		case err := <-answer:
			return err
		case <-w.done: // often before the leader's answer is here
			cancel()
			return <-answer
		case <-changed:
		}
	}
}
