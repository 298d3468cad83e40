package cut

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

const (
	// minHold and MaxHold bound the time after which a gate opens by itself. Between them, the limit follows the measured
	// round trips, and doubles after each failed attempt.
	minHold = 40 * time.Millisecond
	MaxHold = time.Second
	// restFactor makes a taker wait for this many times the length of a hold before it starts the next, so that no caller can
	// hold writes for more than a small share of the time.
	restFactor = 10
	// probeTimeout is how long a node may take to respond before a cut is taken without it.
	probeTimeout = 500 * time.Millisecond
	// failoverTimeout limits the wait for new leaders in one attempt, and parallelFailovers the elections in progress.
	failoverTimeout   = 5 * time.Second
	parallelFailovers = 256
	// After failoverAttempts, the topics of unreachable owners count as unavailable even if other nodes can reach those.
	failoverAttempts = 3
	maxAttempts      = 10
)

// Cluster is what a Taker needs from its broker.
type Cluster interface {
	// Barrier waits until the local catalog has every change that was acknowledged before the call.
	Barrier(ctx context.Context) error
	// Catalog returns the local catalog without its topics, and the topics.
	Catalog() (*catalog.State, []*catalog.Topic)
	// Hold closes a node's gate, and returns the ID of its process. With a limit of 0, it only checks that the node responds.
	Hold(ctx context.Context, at ident.StoreID, id ID, limit time.Duration) (ident.Incarnation, error)
	// Release ends a hold, and fails if that had ended already. It leaves Report.Process zero.
	Release(ctx context.Context, at ident.StoreID, id ID) (Report, error)
	// Site returns the local catalog's record of the site.
	Site() catalog.Site
	// ConfirmStopped returns nil only if no client's record or change can commit any more while a read-only mode lasts.
	ConfirmStopped(ctx context.Context, mode catalog.WriteMode) error
	// AwaitLeader waits until a range has a leader, which is elected if necessary.
	AwaitLeader(ctx context.Context, topic *catalog.Topic, r ident.RangeID) error
}

// Taker takes cuts, one at a time. It is safe for concurrent use.
type Taker struct {
	Shelf Shelf

	cluster Cluster
	turn    *semaphore.Weighted
	// restUntil is the earliest time for the next hold. It is protected by turn.
	restUntil time.Time
}

// NewTaker returns a Taker for a cluster at Level or above.
func NewTaker(c Cluster) *Taker { return &Taker{cluster: c, turn: semaphore.NewWeighted(1)} }

// Take returns a cut of a moment during the call. It needs the control plane, but no particular node or topic.
func (t *Taker) Take(ctx context.Context) (*Cut, error) {
	if err := t.turn.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer t.turn.Release(1)
	unavailable := map[ident.RangeID]bool{}
	var limit time.Duration
	var last error
	for attempt := range maxAttempts {
		s, err := t.survey(ctx)
		if err != nil {
			return nil, err
		}
		orphans := slices.DeleteFunc(s.orphans, func(r rangeRef) bool { return unavailable[r.ID] })
		if len(orphans) > 0 && attempt < failoverAttempts {
			t.failOver(ctx, orphans, unavailable)
			continue
		}
		for _, r := range orphans {
			unavailable[r.ID] = true
		}
		limit = min(max(minHold, 4*s.roundTrips, 2*limit), MaxHold)
		var c *Cut
		if c, last = t.attempt(ctx, s.owners, limit, unavailable); last == nil || ctx.Err() != nil {
			return c, last
		}
	}
	return nil, status.New(status.Unavailable, "no consistent cut after %d attempts, with writes held for up to %v: %w", maxAttempts, limit, last)
}

// survey is what a taker finds out before it holds any write.
type survey struct {
	// owners lists the stores that own ranges and respond. orphans lists the ranges of the other stores.
	owners  []ident.StoreID
	orphans []rangeRef
	// roundTrips is the time that a barrier and the slowest response took.
	roundTrips time.Duration
}

// survey finds the nodes to hold. Without it, a node that has just failed would keep the others held up to the limit.
func (t *Taker) survey(ctx context.Context) (s survey, err error) {
	began := time.Now()
	if err := t.cluster.Barrier(ctx); err != nil {
		return s, err
	}
	s.roundTrips = time.Since(began)
	_, topics := t.cluster.Catalog()
	ranges := openRanges(topics)
	owners := ownersOf(ranges)
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	took, _ := askAll(owners, func(at ident.StoreID) (time.Duration, error) {
		began := time.Now()
		_, err := t.cluster.Hold(ctx, at, ID{}, 0)
		return time.Since(began), err
	})
	var slowest time.Duration
	for _, at := range owners {
		if d, ok := took[at]; ok {
			s.owners, slowest = append(s.owners, at), max(slowest, d)
		}
	}
	s.roundTrips += slowest
	s.orphans = slices.DeleteFunc(ranges, func(r rangeRef) bool { return slices.Contains(s.owners, r.Owner.Store) })
	return s, nil
}

// failOver gets new leaders for the ranges, and adds those for which that fails to unavailable.
func (t *Taker) failOver(ctx context.Context, ranges []rangeRef, unavailable map[ident.RangeID]bool) {
	ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()
	failed := make([]bool, len(ranges))
	var elections errgroup.Group
	elections.SetLimit(parallelFailovers)
	for i, r := range ranges {
		elections.Go(func() error {
			failed[i] = ctx.Err() != nil || t.cluster.AwaitLeader(ctx, r.topic, r.ID) != nil
			return nil
		})
	}
	_ = elections.Wait()
	for i, r := range ranges {
		if failed[i] {
			unavailable[r.ID] = true
		}
	}
}

// attempt holds the owners once. It fails if the result does not cover a range, unless that is known to be unavailable.
func (t *Taker) attempt(ctx context.Context, owners []ident.StoreID, limit time.Duration, unavailable map[ident.RangeID]bool) (*Cut, error) {
	// The proof for a final cut comes first, so that the catalog and the ends are read after the last write.
	var unconfirmed error
	before := t.cluster.Site()
	if before.Stopping() {
		unconfirmed = t.cluster.ConfirmStopped(ctx, before.Mode)
	}
	tasks.Pause(ctx, time.Until(t.restUntil))
	began := time.Now()
	h, err := t.hold(ctx, owners, limit)
	t.restUntil = time.Now().Add(restFactor * min(time.Since(began), limit))
	if err != nil {
		return nil, err
	}
	res := resolve(openRanges(h.topics), h.reports)
	c := &Cut{ID: h.id, Moment: h.moment, State: h.root.Excerpt(h.topics), Ends: res.ends}
	for _, r := range res.uncovered {
		if !unavailable[r.ID] {
			return nil, fmt.Errorf("a range of topic %s has moved to another node", r.topic.Name.Short())
		}
		if n := len(c.Unavailable); n == 0 || c.Unavailable[n-1] != r.topic.ID {
			c.Unavailable = append(c.Unavailable, r.topic.ID)
		}
	}
	if err := t.readSeals(ctx, res.sealed, c.Ends); err != nil {
		return nil, err
	}
	after := t.cluster.Site()
	c.Unconfirmed = unconfirmed
	c.Final = before.Stopping() && unconfirmed == nil && after.Stopping() && after.Mode == before.Mode && len(c.Unavailable) == 0
	return c, nil
}

// held is what a taker has read during a hold.
type held struct {
	id      ID
	moment  time.Time
	root    *catalog.State // the catalog without its topics
	topics  []*catalog.Topic
	reports map[ident.StoreID]Report
}

// hold performs the three steps of the package comment. Writes wait during all of them, so nothing here may take long.
func (t *Taker) hold(ctx context.Context, owners []ident.StoreID, limit time.Duration) (h held, err error) {
	h.id = ident.NewIncarnation()
	holding, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	processes, err := askAll(owners, func(at ident.StoreID) (ident.Incarnation, error) { return t.cluster.Hold(holding, at, h.id, limit) })
	if h.moment = time.Now(); err == nil {
		err = t.cluster.Barrier(holding)
	}
	h.root, h.topics = t.cluster.Catalog()

	// Release after a failure too, so that writes need not wait for the limit.
	releasing, cancel := context.WithTimeout(context.WithoutCancel(ctx), MaxHold)
	defer cancel()
	reports, releaseErr := askAll(owners, func(at ident.StoreID) (Report, error) {
		report, err := t.cluster.Release(releasing, at, h.id)
		report.Process = processes[at]
		return report, err
	})
	h.reports = reports
	return h, errors.Join(err, releaseErr)
}

// readSeals adds the ends of segments that were sealed during the hold.
func (t *Taker) readSeals(ctx context.Context, ranges []rangeRef, ends map[ident.SegmentID]ident.Offset) error {
	if len(ranges) == 0 {
		return nil
	}
	if err := t.cluster.Barrier(ctx); err != nil {
		return err
	}
	root, topics := t.cluster.Catalog()
	state := root.Excerpt(topics)
	for _, r := range ranges {
		var sealed *catalog.SealedSegment
		if topic, ok := state.Topic(r.topic.ID); ok {
			if now, ok := topic.Range(r.ID); ok {
				sealed = now.Segment(r.Open.ID)
			}
		}
		if sealed == nil {
			return fmt.Errorf("a segment of topic %s was deleted during the cut", r.topic.Name.Short())
		}
		ends[r.Open.ID] = sealed.End
	}
	return nil
}

// askAll calls ask for all stores in parallel. It returns the results of the calls that succeeded, and the first error.
func askAll[T any](stores []ident.StoreID, ask func(ident.StoreID) (T, error)) (map[ident.StoreID]T, error) {
	var mu sync.Mutex
	var calls errgroup.Group
	results := make(map[ident.StoreID]T, len(stores))
	for _, at := range stores {
		calls.Go(func() error {
			res, err := ask(at)
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				results[at] = res
			}
			return err
		})
	}
	err := calls.Wait()
	return results, err
}
