package topics

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/status"
)

const (
	// stoppedTimeout is how long ConfirmStopped waits for the nodes, and stoppedPollInterval how often it asks each.
	stoppedTimeout      = time.Second
	stoppedPollInterval = 50 * time.Millisecond
)

// ReadOnly reports whether this broker rejects writes.
func (b *Manager) ReadOnly() bool { return b.control.ReadOnly() }

// PutSite replaces the catalog's record of the site with a changed copy, and returns that with its new token. It fails with
// catalog.ErrConflict if the record has changed since the copy was made.
func (b *Manager) PutSite(ctx context.Context, site catalog.Site) (catalog.Site, error) {
	if err := b.enableReadOnly(ctx); err != nil {
		return site, err
	}
	before := site.Token
	site.Token = ident.NewIncarnation()
	_, err := b.Propose(ctx, catalog.PutSite{Site: site, Before: before})
	return site, err
}

// SpreadWriteMode returns once every vnode has the mode that the local root had at the call, or a newer one.
func (b *Manager) SpreadWriteMode(ctx context.Context) error {
	for mode := b.control.Site().Mode; ; {
		var due catalog.Command
		b.control.View(func(c *catalog.Catalog) {
			for _, s := range c.Vnodes() {
				if s.Site().Mode < mode {
					due = catalog.NoteWriteMode{Vnode: s.Vnode(), Mode: mode}
				}
			}
		})
		if due == nil {
			return nil
		}
		if _, err := b.Propose(ctx, due); err != nil {
			return err
		}
	}
}

// ConfirmStopped returns nil only if no node can append another record for a client while a read-only mode lasts. The caller must have
// read that mode from the local root.
//
// Once all vnodes have the mode, a process that gains a range finds the mode in the same log, even after a restart. So only the present
// owners must confirm it. Their predecessors cannot commit, but with ack=primary they could still acknowledge, so then all nodes must.
func (b *Manager) ConfirmStopped(ctx context.Context, mode catalog.WriteMode) error {
	if err := b.SpreadWriteMode(ctx); err != nil {
		return err
	}
	nodes, topics := b.Nodes(), b.control.Topics()
	asked := map[ident.StoreID]bool{}
	for _, t := range topics {
		for _, r := range t.Ranges {
			if r.Open != nil {
				asked[r.Owner.Store] = true
			}
		}
	}
	if slices.ContainsFunc(topics, func(t *catalog.Topic) bool { return t.Settings.Ack == catalog.AckPrimary }) {
		for _, n := range nodes {
			if !n.Lost {
				asked[n.Store] = true
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, stoppedTimeout)
	defer cancel()
	var calls errgroup.Group
	for at := range asked {
		calls.Go(func() error {
			err := b.awaitStopped(ctx, at, mode)
			if err != nil && b.cluster != nil {
				err = fmt.Errorf("node %s has not confirmed that it has stopped writing: %w", membership.NameOf(nodes, at), err)
			}
			return err
		})
	}
	return calls.Wait()
}

func (b *Manager) awaitStopped(ctx context.Context, at ident.StoreID, mode catalog.WriteMode) error {
	q, err := &peerpb.StoppedRequest{Mode: uint64(mode)}, errors.New("it is down or unreachable")
	for ; ctx.Err() == nil; tasks.Pause(ctx, stoppedPollInterval) {
		if at == b.owner.Store {
			_, err = peerServer{b}.handleStopped(ctx, q)
		} else if (host{b}).Running(at) {
			_, err = rpc.Stopped.Call(ctx, b.rpc, at, q)
		}
		if err == nil {
			break
		}
	}
	return err
}

func (s peerServer) handleStopped(_ context.Context, q *peerpb.StoppedRequest) (_ *peerpb.Done, err error) {
	if s.b.control.WriteMode() != catalog.WriteMode(q.Mode) {
		return nil, status.New(status.Unavailable, "its catalog has not caught up")
	}
	s.b.eachRange(func(r *Range) {
		if !r.resolveAppends() {
			err = status.New(status.Unavailable, "topic %s has appends without an outcome", r.t.name.Short())
		}
	})
	return &peerpb.Done{}, err
}

// resolveAppends reports whether each append that this process has accepted for the range is committed or can never be. If the process has
// stopped leading the open segment, only an election decides that for its tail, so resolveAppends starts one.
func (r *Range) resolveAppends() bool {
	cr := r.b.catalogRange(r.t.id, r.id)
	part := r.lock()
	defer part.FlushAndUnlock()
	switch {
	case cr == nil:
		return true
	case cr.Open == nil: // its queued appends are moving to its children
		return false
	case part.State() != quorum.Serving && r.leader.LastCommit().Segment == cr.Open.ID:
		r.leader.DispatchQueued()
		return false
	}
	return !r.leader.Busy()
}
