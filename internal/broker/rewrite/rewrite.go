// Package rewrite removes records from the sealed segments of logs, by replacing those segments. It compacts partitions, sweeps erased keys
// out of a log, purges aborted records, and merges small segments, as package rewriteplan decides.
//
// A node does one piece of work at a time, for the ranges that it leads. It needs no lease for that: the catalog admits one attempt per
// range, and only while its inputs are unchanged. All progress is in the catalog, so any node continues after a crash.
package rewrite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/rewriteplan"
	"github.com/quirelog/quire/internal/storage"
)

const (
	defaultMapBytes = 64 << 20
	// maxBackoffTicks limits a range's pause after failures, and stuckTicks is how long they last before the status shows them.
	maxBackoffTicks = 16
	stuckTicks      = 300
)

// Limits holds what a broker's configuration may set.
type Limits struct {
	// MapBytes limits the memory for the keys of one compaction pass. Default 64 MiB.
	MapBytes int64
	// Rate, if not 0, limits the bytes per second that are read. In any case, the work pauses while producers use the disk.
	Rate int64
	// Disabled keeps all segments as they are, in a broker that only interprets a backup.
	Disabled bool
}

// Config configures a Rewriter. Only the limits are optional.
type Config struct {
	Limits
	Self     ident.StoreID
	Store    *storage.Store
	Control  *controlplane.Control
	Topics   *topics.Manager
	Members  *membership.Members
	Clock    *membership.Clock
	RPC      *rpc.Endpoint
	Interval time.Duration
	Log      *slog.Logger
	Registry prometheus.Registerer
}

// Rewriter does a node's share of the work. Only one goroutine may call Run.
type Rewriter struct {
	cfg     Config
	metrics metrics
	stuck   atomic.Pointer[string]
	memory  atomic.Int64

	version controlplane.Version
	// watched holds the topics that may need work, each with the state of the active ranges that this node leads.
	watched map[ident.TopicID]map[ident.RangeID]*rangeState
}

// rangeState is what the leader of an active range remembers between two turns.
type rangeState struct {
	// err is the last failure. They have lasted since failing, and the next attempt follows a pause that ends at until.
	err            error
	failing, until time.Time
	pause          time.Duration
	horizon        pendingHorizon
}

// New returns a Rewriter. Call Run to start it.
func New(cfg Config) *Rewriter {
	cfg.MapBytes = cmp.Or(cfg.MapBytes, defaultMapBytes)
	w := &Rewriter{cfg: cfg, metrics: newMetrics(cfg.Registry), watched: map[ident.TopicID]map[ident.RangeID]*rangeState{}}
	w.stuck.Store(new(""))
	return w
}

// Stuck describes work that has been failing for minutes, or returns "".
func (w *Rewriter) Stuck() string { return *w.stuck.Load() }

// Memory returns the approximate size of the running pass's keys in bytes.
func (w *Rewriter) Memory() int64 { return w.memory.Load() }

// Run does the work that is due, until ctx is done.
func (w *Rewriter) Run(ctx context.Context) {
	if w.cfg.Disabled {
		return
	}
	for range tasks.Every(ctx, w.cfg.Interval) {
		for w.isSupported() && !w.cfg.Topics.ReadOnly() && w.visitTopics(ctx) {
		}
	}
}

// visitTopics gives each range that this node leads one turn, and reports whether any of them has more to do.
func (w *Rewriter) visitTopics(ctx context.Context) (more bool) {
	delta := w.cfg.Control.ChangesSince(w.version)
	w.version = delta.Version
	for _, info := range delta.Topics {
		if w.watched[info.ID] == nil && mayNeedWork(info) {
			w.watched[info.ID] = map[ident.RangeID]*rangeState{}
		}
	}
	stuck := ""
	for _, id := range slices.SortedFunc(maps.Keys(w.watched), func(a, b ident.TopicID) int { return slices.Compare(a[:], b[:]) }) {
		t := w.cfg.Topics.Served(id)
		if t == nil || !mayNeedWork(t.Info()) {
			delete(w.watched, id)
			continue
		}
		led := map[ident.RangeID]*rangeState{}
		for _, r := range t.Info().Ranges {
			if r.Sealed() || w.cfg.Members.LeaderOf(r) != w.cfg.Self || ctx.Err() != nil {
				continue
			}
			state := w.watched[id][r.ID]
			if state == nil {
				state = new(rangeState)
			}
			led[r.ID], more = state, w.visitRange(ctx, t, r.ID, state) || more
			if state.err != nil && time.Since(state.failing) > stuckTicks*w.cfg.Interval {
				stuck = fmt.Sprintf("the segments of topic %s cannot be rewritten: %v", t.Name(), state.err)
			}
		}
		w.watched[id] = led
	}
	w.stuck.Store(&stuck)
	return more
}

func mayNeedWork(t *catalog.Topic) bool {
	return t.Settings.Compact || t.KafkaTxns || t.Swept() < t.LastErasure() ||
		slices.ContainsFunc(t.Ranges, func(r *catalog.Range) bool { return r.Replacing != nil || rewriteplan.NextMerge(t, r) != nil })
}

func (w *Rewriter) visitRange(ctx context.Context, t *topics.Topic, id ident.RangeID, state *rangeState) (more bool) {
	if time.Now().Before(state.until) {
		return false
	}
	more, err := (&turn{Rewriter: w, topic: t, state: state}).take(ctx, id)
	if err == nil || ctx.Err() != nil {
		state.err, state.pause = nil, 0
		return more
	}
	if state.err == nil {
		state.failing = time.Now()
	}
	state.err, state.pause = err, backoff.Policy{Min: w.cfg.Interval, Max: maxBackoffTicks * w.cfg.Interval}.Next(state.pause)
	state.until = time.Now().Add(state.pause)
	if state.pause > w.cfg.Interval && !errors.Is(err, catalog.ErrConflict) { // the first failure may be a race with retention or a failover
		w.cfg.Log.Warn("failed to rewrite segments, which stay as they are", "topic", t.Name(), "range", id, "err", err)
	}
	return false
}
