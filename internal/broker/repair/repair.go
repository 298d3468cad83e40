// Package repair restores the replication of sealed segments after a node has missed writes, a disk was lost or
// damaged, or the cluster has grown. Each node compares its store with the catalog and copies missing segments
// from other nodes. The leader of the control plane assigns live nodes to replace lost replicas (decision 034).
package repair

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/storage"
)

const (
	// graceIntervals is the number of Config.Interval periods to wait before copying a missing segment, because
	// the range's leader may still deliver it.
	graceIntervals = 5
	// copyConcurrency is the number of segments copied at once, so that one can be read while another is
	// synced.
	copyConcurrency = 2
)

// Config configures a Repairer. All fields are required.
type Config struct {
	Self    ident.StoreID
	Store   *storage.Store
	Control *controlplane.Control
	Members Members
	Propose func(context.Context, catalog.Command) (catalog.Result, error)
	// Ask requests the list of segments that another node is missing. That node responds with EncodeMissing.
	Ask func(context.Context, ident.StoreID) ([]byte, error)
	// Forget stops live replication from writing to a segment, so that repair can replace it.
	Forget func(ident.SegmentID)
	// Stream returns the log of a topic, or nil if the topic is not served on this node.
	Stream   func(ident.TopicID) *logreader.Log
	Interval time.Duration
	Log      *slog.Logger
}

// Members is the part of membership.Members that a Repairer needs.
type Members interface {
	Alive(store ident.StoreID) bool
	// Generation changes whenever the set of live nodes or the catalog's node list changes.
	Generation() uint64
	// Reachability changes with Generation, and also whenever a connection to a node is established.
	Reachability() uint64
}

// Repairer copies the sealed segments that this store is missing. It is safe for concurrent use, but only one
// goroutine may call Run.
type Repairer struct {
	cfg Config
	// copying holds the IDs of the segments that are being copied.
	copying sync.Map

	mu sync.Mutex
	// missing holds, for each segment that this store lacks, when to try copying it next.
	missing map[ident.SegmentID]missingSegment
	bytes   uint64 // total size of the missing segments
	// incomplete holds the ranges that may have a segment missing from this store. damages is the store's corruption
	// count at the last check. When that count changes, all ranges are checked.
	incomplete worklist
	damages    uint64

	// unassigned holds the ranges whose replica sets may need a change. placement is the membership and rebalance for
	// which the other ranges were checked. When it changes, all ranges are checked again. Only Run uses these fields.
	unassigned worklist
	placement  placement
}

// New returns a Repairer. Call Run to start it.
func New(cfg Config) *Repairer { return &Repairer{cfg: cfg} }

// copyJob is a sealed segment that this store must copy.
type copyJob struct {
	topic *catalog.Topic
	in    *catalog.Range
	seg   *catalog.SealedSegment
	log   *logreader.Log
}

// Run periodically reassigns replicas and copies missing segments, until ctx is done or the store stops.
func (r *Repairer) Run(ctx context.Context) {
	ticker := time.NewTicker(r.cfg.Interval)
	defer ticker.Stop()
	for tick := 1; ; tick++ {
		select {
		case <-ctx.Done():
			return
		case <-r.cfg.Store.Done():
			return
		case <-ticker.C:
		}
		if tick%fullPassIntervals == 0 {
			r.mu.Lock()
			r.incomplete, r.unassigned = worklist{}, worklist{}
			r.mu.Unlock()
		}
		r.assign(ctx)
		var copying errgroup.Group
		copying.SetLimit(copyConcurrency)
		for _, x := range r.compare() {
			copying.Go(func() error {
				r.repair(ctx, &x)
				return nil
			})
		}
		_ = copying.Wait()
	}
}

func (r *Repairer) repair(ctx context.Context, x *copyJob) {
	if ctx.Err() != nil {
		return
	}
	members := r.cfg.Members.Reachability()
	if err := r.copySegment(ctx, x); err != nil {
		r.scheduleRetry(x.seg.ID, members)
		r.cfg.Log.Warn("failed to copy missing segment", "topic", x.topic.Name.Short(), "segment", x.seg.ID, "err", err)
		return
	}
	r.cfg.Log.Info("copied missing segment", "topic", x.topic.Name.Short(), "segment", x.seg.ID, "bytes", x.seg.Bytes)
}

// compare refreshes the set of missing segments and returns those that are due to be copied.
func (r *Repairer) compare() (due []copyJob) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if damages := r.cfg.Store.DamagedSegments(); damages != r.damages {
		r.damages, r.incomplete = damages, worklist{}
	}
	known, now, members := r.missing, time.Now(), r.cfg.Members.Reachability()
	missing := map[ident.SegmentID]missingSegment{}
	r.bytes = 0
	for _, x := range r.incomplete.update(r.cfg.Control.ChangesSince(r.incomplete.version)) {
		before := len(missing)
		for i := range x.rng.Segments {
			g := &x.rng.Segments[i]
			if !g.On(r.cfg.Self) || r.hasWhole(g) {
				continue
			}
			r.bytes += g.Bytes
			m, ok := known[g.ID]
			if !ok {
				m.due = now.Add(graceIntervals * r.cfg.Interval)
			}
			if missing[g.ID] = m; m.ready(now, members) {
				due = append(due, copyJob{topic: x.topic, in: x.rng, seg: g})
			}
		}
		if len(missing) == before {
			r.incomplete.done(x)
		}
	}
	r.missing = missing
	return due
}

// Backlog returns the number and total size of the segments that were missing at the last check.
func (r *Repairer) Backlog() (segments int, bytes uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.missing), r.bytes
}

// hasWhole reports whether this store has a sealed, undamaged replica that matches what the catalog recorded
// when the segment was sealed.
func (r *Repairer) hasWhole(g *catalog.SealedSegment) bool {
	seg, ok := r.cfg.Store.Segment(g.ID)
	if !ok {
		return false
	}
	info := seg.Info()
	return info.Sealed && !info.Damaged && info.Lost == 0 && info.Tail.Base == g.End && info.Tail.Chain == g.Digest
}

// scheduleRetry schedules the next attempt after a failed copy.
func (r *Repairer) scheduleRetry(id ident.SegmentID, members uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m, missing := r.missing[id]; missing {
		r.missing[id] = m.failed(time.Now(), members)
	}
}
