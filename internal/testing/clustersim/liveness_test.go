//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// failoverTime is the product's promise: with one node, disk or link faulty, clients continue within this time.
	failoverTime = 10 * time.Second
	// maxPause is a client's longest pause between two requests while world.steady is set.
	maxPause = 2500 * time.Millisecond
	// stallTimeout is the longest time without progress under a lasting fault. It allows for one pause before the request
	// that meets the fault, and one before its retry.
	stallTimeout = failoverTime + 2*maxPause
	// expiryTime is the additional time for clients that may have to wait for a job's lease, a group's session, or the
	// timeouts of two HTTP or Redis requests.
	expiryTime = 10 * time.Second
	// recoveryTime is how long after the end of all faults and operations the cluster may still be slow.
	recoveryTime = stallTimeout + expiryTime
	// maxLeaderChanges is how often one lasting fault may move a leader: by a failover, and then to balance the load.
	maxLeaderChanges = 2
	// detectionTime is how long the other nodes may take to notice a fault.
	detectionTime = 4 * time.Second
)

// Every client must make progress while one machine has one of these faults. The status must report the outages.
var (
	outages = []string{
		"kill", "power", "restart", "slowstop", "pause", "unplug", "isolate", "mute", "deaf", "link", "oneway", "nodial",
		"hungdisk", "frozendisk", "fulldisk",
	}
	harmlessFaults = []string{"busyfiles", "clock"}
)

// disturb marks the cluster as disturbed by a fault or an operation, until end is called.
func (w *world) disturb() (end func()) {
	lower := raise(&w.disturbances)
	return func() { lower(); w.disturbed = time.Now() }
}

// calm reports whether the cluster has had the time to recover from all disturbances.
func (w *world) calm() bool { return w.disturbances == 0 && time.Since(w.disturbed) > recoveryTime }

// stalled returns an error that lists the selected actors, or nil if there are none.
func (w *world) stalled(selected func(*actor) bool) error {
	var list []string
	for _, a := range w.actors {
		if selected(a) {
			list = append(list, fmt.Sprintf("%s at %v since %.1f (%v)", a.name, a.brokers(), a.progressed.Sub(w.began).Seconds(), a.lastErr))
		}
	}
	if len(list) > 0 {
		return fmt.Errorf("no progress: %s", strings.Join(list, "; "))
	}
	return nil
}

// progressSince returns a check that every actor has made progress after t.
func (w *world) progressSince(t time.Time) func(context.Context) error {
	return func(context.Context) error {
		return w.stalled(func(a *actor) bool { return !a.progressed.After(t) })
	}
}

// overdue returns an error if an actor has exceeded its timeout, counting from t at the earliest.
func (w *world) overdue(t time.Time) error {
	return w.stalled(func(a *actor) bool { return min(time.Since(t), time.Since(a.progressed)) > a.timeout })
}

func (w *world) expectRecovery() {
	w.eventually("stall", w.progressSince(time.Now()))
	w.awaitHealth()
}

// expectLiveness checks that no actor stalls and no leadership flaps, from the start of a fault until every actor has
// made progress well after the failover. Some runs watch for longer, to catch slow oscillations.
func (w *world) expectLiveness(faulty *machine) {
	began, leaders := time.Now(), leaderHistory{}
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	w.background.Go(func() { leaders.observe(ctx, pick(w.others(faulty)...), faulty) })
	finished := w.progressSince(began.Add(pick[time.Duration](1, 1, 1, 1, 1, 4) * (failoverTime + maxPause)))
	for ; time.Since(began) < failoverTime || finished(w.ctx) != nil; time.Sleep(250 * time.Millisecond) {
		if err := w.overdue(began); err != nil {
			w.failf("minority-stall", "with %s faulty: %v", faulty.name, err)
			w.describe()
			w.dumpGoroutines()
			return
		}
	}
	for subject, history := range leaders {
		if len(history)-1 > maxLeaderChanges {
			w.failf("flapping", "with %s faulty, %s had the leaders %v within %v", faulty.name, subject, history, time.Since(began))
		}
	}
}

// leaderHistory lists the successive leaders of the control plane and of each range.
type leaderHistory map[string][]string

func (h leaderHistory) add(subject, leader string) {
	h[subject] = slices.Compact(append(h[subject], leader))
}

// observe samples the witness's view of the leaders until ctx is done. Until the fault can be noticed, a range may still move to
// the faulty node to balance an earlier imbalance. The fault did not cause that move, so the range's history starts after it.
// Nor does a fault cause the move of a state store that spreads the shards of a busy queue.
func (h leaderHistory) observe(ctx context.Context, witness, faulty *machine) {
	began, w := time.Now(), witness.w
	shardings := w.shardings
	unannounced := w.sequel == "slowstop" && !w.lowestLevel().Has(feature.PlannedMoves) // the others cannot know that it is stopping
	for admin := w.via(witness).Admin(); ctx.Err() == nil; sleep(ctx, 500*time.Millisecond) {
		if w.shardings != shardings {
			shardings = w.shardings
			h.restartStateStores(witness.catalog())
		}
		for _, r := range rangesOf(witness.catalog()) {
			subject, leader := fmt.Sprint("range ", r.ID), witness.nameOf(r.Owner.Store)
			if leader == faulty.name && (time.Since(began) < detectionTime || unannounced) {
				delete(h, subject)
			}
			h.add(subject, leader)
		}
		s, _ := admin.ClusterStatus(ctx) // a failure only costs a sample
		for _, n := range s.Nodes {
			if n.Role == "leader" {
				h.add("the control plane", n.Name)
			}
		}
	}
}

func (h leaderHistory) restartStateStores(list []*catalog.Topic) {
	list = slices.DeleteFunc(slices.Clone(list), func(t *catalog.Topic) bool { return !strings.HasPrefix(t.Name.Topic, "_quire.readers") })
	for _, r := range rangesOf(list) {
		delete(h, fmt.Sprint("range ", r.ID))
	}
}

// expectStatusNames checks that the status at another node has a problem that names the faulty one.
func (w *world) expectStatusNames(faulty *machine) {
	witness := pick(w.others(faulty)...)
	admin := w.via(witness).Admin()
	w.within(0, "status-omits-node", func(ctx context.Context) error {
		s, err := admin.ClusterStatus(ctx)
		for _, p := range s.Problems {
			if p.Node == faulty.name || strings.Contains(p.Summary+p.Cause, faulty.name) {
				return nil
			}
		}
		return fmt.Errorf("%s does not name %s: problems %+v, error %v", witness.name, faulty.name, s.Problems, err)
	})
}

// expectTruthfulStatus checks, until the writers stop, that no actor stalls while the status reports no problem. A status
// request that fails also alerts an operator. It asks only while an actor is slow, since its requests could end a stall.
func (w *world) expectTruthfulStatus() {
	admin, reported := w.client("monitor").Admin(), time.Now()
	for sleep(w.writing, 2*time.Second) {
		if !slices.ContainsFunc(w.actors, func(a *actor) bool { return time.Since(a.progressed) > 2*maxPause }) {
			continue
		}
		ctx, cancel := context.WithTimeout(w.writing, 5*time.Second)
		s, err := admin.ClusterStatus(ctx)
		cancel()
		if err != nil || len(s.Problems) > 0 {
			reported = time.Now()
		}
		silent := func(a *actor) bool {
			return min(time.Since(reported), time.Since(a.progressed)) > a.timeout+maxIdlePause
		}
		if err := w.stalled(silent); err != nil {
			w.failf("silent-stall", "the status has had no problem for %v, but %v", time.Since(reported), err)
		}
	}
}

// segmentCopyTime is the time that recovery may take for each segment that a node lacks.
const segmentCopyTime = 250 * time.Millisecond

// awaitHealth waits until the cluster is healthy. An empty disk may have thousands of segments to copy, so the backlog after the
// first minute extends the deadline, once.
func (w *world) awaitHealth() {
	const timeout = eventualTimeout + time.Minute // the status shows a failed bucket request for two minutes
	began, backlog := time.Now(), 0
	ok := w.within(timeout, "unhealthy", func(ctx context.Context) error {
		err := w.healthy(ctx)
		if err != nil && time.Since(began) >= time.Minute {
			if backlog = w.missingSegments(ctx); backlog > 0 {
				return nil
			}
		}
		return err
	})
	if !ok || backlog > 0 && !w.within(timeout+time.Duration(backlog)*segmentCopyTime-time.Since(began), "unhealthy", w.healthy) {
		w.abort()
	}
}

// missingSegments returns the number of segments that the nodes have yet to copy, or zero if that is unknown.
func (w *world) missingSegments(ctx context.Context) (n int) {
	if s, err := w.admin.Admin().ClusterStatus(ctx); err == nil {
		for _, node := range s.Nodes {
			n += node.Missing
		}
	}
	return n
}
