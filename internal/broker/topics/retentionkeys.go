package topics

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// This file lets readers know about the keys that retention removes.
//
// A cache evicts them first, with ordinary tombstones, which reach every watch, group and queue. A log cannot: its
// tombstones would be part of the history, and would keep their keys for another retention period. A watch of a log gets a
// gap instead; see logreader.Mirror.

// evictionSize is the size of a topic's eviction tombstones, measured while info was its catalog entry.
//
// They do not count against retention-bytes. A tombstone can be larger than the value that it deletes, so each removed
// segment would otherwise push out the next one, until no key is left.
type evictionSize struct {
	info  *catalog.Topic
	bytes uint64
}

// limits returns the retention settings, with the size limit raised by the eviction tombstones if their size is known.
func (rt *retention) limits(info *catalog.Topic) catalog.Settings {
	s := info.Settings
	if size := rt.evictions.Load(); size != nil && size.info == info && s.RetentionBytes > 0 {
		s.RetentionBytes = max(s.RetentionBytes, s.RetentionBytes+size.bytes)
	}
	return s
}

// measureEvictions asks the leaders for the size of the eviction tombstones.
func (rt *retention) measureEvictions(info *catalog.Topic) error {
	var bytes atomic.Uint64
	err := rt.eachRange(info, func(ctx context.Context, r *Range) error {
		res, err := r.compaction.request(ctx, &peerpb.CompactRequest{})
		bytes.Add(res.GetEvictionBytes())
		return err
	})
	if err == nil {
		rt.evictions.Store(&evictionSize{info, bytes.Load()})
	}
	return err
}

// evictKeys deletes the keys that depend on the expired segments of a range, in all active ranges that may have some. It
// returns nil once the segments can be removed.
func (rt *retention) evictKeys(info *catalog.Topic, expired planner.Expiry) error {
	t := rt.t
	// The catalog rejects a trim that was planned with outdated settings, but nothing takes back a tombstone.
	ctx, cancel := context.WithTimeout(t.b.ctx, rpc.CallTimeout)
	defer cancel()
	if err := t.barrier(ctx); err != nil {
		return err
	}
	if t.Refresh(); t.Info().Version != info.Version {
		return leader.ErrInterrupted
	}
	cr, _ := info.Range(expired.Range)
	end := cr.Segment(expired.Through).End
	return rt.eachRange(info, func(ctx context.Context, r *Range) error {
		if _, overlaps := r.Catalog().KeyRange.Intersect(cr.KeyRange); !overlaps {
			return nil
		}
		_, err := r.compaction.request(ctx, &peerpb.CompactRequest{Ancestor: uint64(cr.ID), Offset: uint64(end), Evict: true})
		if err != nil && (status.CodeOf(err) == status.DiskFull || rangeDisk{r}.full() && !errors.Is(err, leader.ErrInterrupted)) {
			// The tombstones have used up the disk's reserve, or the range cannot get a leader. Only the trim can free space.
			t.b.log.Warn("retention removes keys without reporting them to readers, because the disk is full", "topic", info.Name.Short(), "range", r.id)
			return nil
		}
		return err
	})
}

// eachRange calls ask for all active ranges in parallel, and returns the first error.
func (rt *retention) eachRange(info *catalog.Topic, ask func(context.Context, *Range) error) error {
	state := rt.t.state.Load()
	if state.Info.Version != info.Version {
		return leader.ErrInterrupted
	}
	var asked errgroup.Group
	asked.SetLimit(16)
	for _, r := range state.activeRanges {
		asked.Go(func() error {
			ctx, cancel := context.WithTimeout(rt.t.b.ctx, rpc.CallTimeout)
			defer cancel()
			return ask(ctx, r)
		})
	}
	return asked.Wait()
}

// evictBefore deletes the keys that depend on records before a location, on the range's leader. It returns once their
// tombstones are committed. If it is interrupted, the next call has that much less to do.
func (r *Range) evictBefore(ctx context.Context, end keyindex.Place) error {
	var pass *leader.RetentionEviction
	for {
		part, err := r.lockWritable(ctx, 0)
		if err != nil {
			return err
		}
		if pass == nil {
			pass = r.leader.EvictBefore(end)
		}
		finished, err := pass.Step()
		committed := make(chan error, 1)
		if err == nil && !finished {
			r.leader.OnceCommitted(func(err error) { committed <- err })
		}
		part.FlushAndUnlock()
		if err != nil || finished {
			return err
		}
		if err := waitFor(ctx, committed); err != nil {
			return err
		}
	}
}

// ValuesFrom returns the cursor before the oldest record of a log with a key index, for logreader.Mirror. Keys that are read
// afterwards have no value from before that cursor.
func (t *Topic) ValuesFrom(ctx context.Context) (string, error) {
	first, err := t.log.Resolve(ctx, logreader.Start{})
	if err != nil {
		return "", err
	}
	if !logreader.WasTrimmed(t.Info()) {
		return first.Encode(), nil
	}
	// A leader whose catalog lags behind this broker's would still serve the removed values.
	var asked errgroup.Group
	var leaders []ident.StoreID
	for _, r := range t.ActiveRanges() {
		if store := r.RemoteLeader(); !store.IsZero() && !slices.Contains(leaders, store) {
			leaders = append(leaders, store)
			asked.Go(func() error {
				_, err := rpc.RefreshTopic.Call(ctx, t.b.rpc, store, &peerpb.ReachRequest{Topic: t.id[:]})
				return err
			})
		}
	}
	if err := asked.Wait(); err != nil {
		return "", status.New(status.Unavailable, "cannot reach the leaders of topic %q: %s", t.Name(), err.Error())
	}
	return first.Encode(), nil
}
