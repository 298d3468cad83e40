// Package repair makes good what a node lacks of sealed segments: what it has missed, what a lost disk had, what is
// damaged, and what a grown cluster is to have more of. Each node compares its store with the catalog and copies from
// others; the leader of the control plane has live nodes take the places of lost ones (decision 034).
package repair

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/control"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/segment"
	"github.com/quirelog/quire/internal/stream"
)

const (
	// after is for how many Config.Interval the leader of a range may bring a segment to all of its replicas
	// by itself.
	after = 5
	// atOnce is how many segments are copied at a time: one is read while another one is synced.
	atOnce = 2
)

// Config says what a Repairer is made of. It has no defaults.
type Config struct {
	Self    ident.StoreID
	Store   *segment.Store
	Control *control.Control
	Members Members
	Propose func(context.Context, catalog.Command) (catalog.Result, error)
	// Ask has another node give its Answer.
	Ask func(context.Context, ident.StoreID) ([]byte, error)
	// Forget ends what the replication of a range does with a segment.
	Forget func(ident.SegmentID)
	// Stream reads the log of a topic; it is nil of one that is not served here.
	Stream   func(ident.TopicID) *stream.Log
	Interval time.Duration
	Log      *slog.Logger
}

// Members are the nodes of the cluster as membership.Members knows them.
type Members interface {
	Alive(store ident.StoreID) bool
	Level() int
	// Turn changes when others are alive than before, or the catalog has other nodes.
	Turn() uint64
}

// Repairer makes good what this store lacks. It is safe for concurrent use, but for Run.
type Repairer struct {
	cfg Config

	mu sync.Mutex
	// missing has the segments that this store lacks.
	missing map[ident.SegmentID]missingSegment
	bytes   uint64 // of those
	// whole are the ranges of which nothing was missing, as they were then, and damages how many segments
	// were known to be damaged.
	whole   map[*catalog.Range]bool
	damages uint64

	// assigned are the ranges whose segments have all replicas that the nodes of a turn allow, and by what they
	// were judged then. Only Run uses both.
	assigned map[*catalog.Range]plan
	turn     uint64
}

// New is a Repairer that does nothing yet.
func New(cfg Config) *Repairer { return &Repairer{cfg: cfg} }

// lacking is a sealed segment that this store is to have whole.
type lacking struct {
	topic *catalog.Topic
	in    *catalog.Range
	seg   *catalog.SealedSegment
	log   *stream.Log
}

// Run copies what this store lacks, and has others take the place of replicas that are lost, until ctx ends.
func (r *Repairer) Run(ctx context.Context) {
	ticker := time.NewTicker(r.cfg.Interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.cfg.Store.Done():
			return
		case <-ticker.C:
		}
		r.assign(ctx)
		var copying errgroup.Group
		copying.SetLimit(atOnce)
		for _, x := range r.compare() {
			copying.Go(func() error {
				r.repair(ctx, &x)
				return nil
			})
		}
		_ = copying.Wait()
	}
}

func (r *Repairer) repair(ctx context.Context, x *lacking) {
	if ctx.Err() != nil {
		return
	}
	members := r.cfg.Members.Turn()
	if err := r.copySegment(ctx, x); err != nil {
		r.later(x.seg.ID, members)
		r.cfg.Log.Warn("a segment that this node lacks is not copied yet", "topic", x.topic.Name.Short(), "segment", x.seg.ID, "err", err)
		return
	}
	r.cfg.Log.Info("a segment that this node lacked was copied", "topic", x.topic.Name.Short(), "segment", x.seg.ID, "bytes", x.seg.Bytes)
}

// compare looks for sealed segments that this store lacks, and gives those that nobody else will bring.
func (r *Repairer) compare() (due []lacking) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if damages := r.cfg.Store.Damages(); damages != r.damages {
		r.damages, r.whole = damages, nil
	}
	known, now, members := r.missing, time.Now(), r.cfg.Members.Turn()
	missing, whole := map[ident.SegmentID]missingSegment{}, map[*catalog.Range]bool{}
	r.bytes = 0
	for _, t := range r.cfg.Control.Topics() {
		for _, cr := range t.Ranges {
			if r.whole[cr] {
				whole[cr] = true
				continue
			}
			before := len(missing)
			for i := range cr.Segments {
				g := &cr.Segments[i]
				if !g.On(r.cfg.Self) || r.hasWhole(g) {
					continue
				}
				r.bytes += g.Bytes
				m, ok := known[g.ID]
				if !ok {
					m.due = now.Add(after * r.cfg.Interval)
				}
				if missing[g.ID] = m; m.ready(now, members) {
					due = append(due, lacking{topic: t, in: cr, seg: g})
				}
			}
			if len(missing) == before {
				whole[cr] = true
			}
		}
	}
	r.missing, r.whole = missing, whole
	return due
}

// Left is how many segments were missing when somebody looked last, and their bytes.
func (r *Repairer) Left() (segments int, bytes uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.missing), r.bytes
}

// hasWhole says whether this store has all of a sealed segment, as the catalog has its end.
func (r *Repairer) hasWhole(g *catalog.SealedSegment) bool {
	seg, ok := r.cfg.Store.Segment(g.ID)
	if !ok {
		return false
	}
	info := seg.Info()
	return info.Sealed && !info.Damaged && info.Lost == 0 && info.Tail.Base == g.End && info.Tail.Chain == g.Digest
}

// later has a segment wait that could not be copied.
func (r *Repairer) later(id ident.SegmentID, members uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m, missing := r.missing[id]; missing {
		r.missing[id] = m.failed(time.Now(), members)
	}
}
