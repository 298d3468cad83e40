package topics

import (
	"iter"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
)

// recoveryRetryInterval is the delay between attempts to recover a range whose log cannot be read.
const recoveryRetryInterval = 100 * time.Millisecond

// recover starts a goroutine that rebuilds the producer state and key index from the log for a new leader. It
// retries until it succeeds or the state machine no longer needs the result. It first waits for the cluster time,
// so that a node that starts with a wrong clock appends nothing. The caller must hold the range lock.
func (r *Range) recover(epoch ident.Epoch) {
	r.b.Spawn(func() {
		for attempt := 0; r.b.clock.Wait(r.b.ctx) && r.b.ctx.Err() == nil; attempt++ {
			charges := recoveryCharges{r: r}
			known, err := r.recoverLatestState(&charges)
			if err != nil && attempt == 0 {
				r.b.log.Error("failed to recover range, appends are blocked until its log is readable", "topic", r.t.name, "range", r.id, "err", err)
			}
			part := r.lock()
			over := r.leader.Recovered(epoch, known, err) // appends the queued batches, so the state must still be charged
			charges.release()
			part.FlushAndUnlock()
			if over {
				return
			}
			tasks.Pause(r.b.ctx, recoveryRetryInterval)
		}
	})
}

// recoverLatestState runs recoverState on the latest catalog entry. Retention may delete a segment while it is being
// read. That is no reason to fail the waiting appends, so the recovery then starts again.
func (r *Range) recoverLatestState(charges *recoveryCharges) (leader.RecoveredState, error) {
	for {
		r.t.Refresh() // include the segment that was just sealed
		before := r.t.Info()
		known, err := r.recoverState(charges)
		if err == nil || !trimmedBetween(before, r.t.latestInfo()) {
			return known, err
		}
		charges.release()
	}
}

// trimmedBetween reports whether any range of a topic lost segments to a trim or a replacement between two catalog entries.
func trimmedBetween(before, after *catalog.Topic) bool {
	return slices.ContainsFunc(before.Ranges, func(old *catalog.Range) bool {
		now, ok := after.Range(old.ID)
		return !ok || now.Start > old.Start || now.Replacements > old.Replacements || now.Replacing != old.Replacing
	})
}

// recoverState builds the producer state and key index that a new leader needs before it can append.
func (r *Range) recoverState(charges *recoveryCharges) (known leader.RecoveredState, err error) {
	x := r.recovery()
	x.Charge = charges.add
	if known.Producers, err = x.Producers(); err != nil {
		return known, err
	}
	known.Keys, err = r.followerIndex.promote(&x)
	return known, err
}

// recovery returns a reader that recovers state from the range's log, using the current catalog snapshot.
func (r *Range) recovery() leader.Recovery {
	return r.leader.Recovery(r.t.Info(), segmentReader{r.t}, &leader.Workers{Count: runtime.GOMAXPROCS(0), Each: runParallel})
}

// runParallel calls work(0) to work(count-1) concurrently, waits for all of them, and returns the first error.
func runParallel(count int, work func(int) error) error {
	var working errgroup.Group
	for i := range count {
		working.Go(func() error { return work(i) })
	}
	return working.Wait()
}

// segmentReader lets recovery read the segments of a topic, from local or remote replicas.
type segmentReader struct{ t *Topic }

// End returns the readable end of a segment. It excludes a damaged tail that a repair discarded from the only
// replica.
func (l segmentReader) End(in *catalog.Range, g *catalog.OpenSegment) ident.Offset {
	end := l.t.log.Segments().Segment(in, g).End
	if seg, here := l.t.b.store.Segment(g.ID); here && g.OnlyOn(l.t.b.owner.Store) && seg.Lost() > 0 {
		end = min(end, seg.Info().Tail.Base)
	}
	return end
}

// Read iterates over the batches of a segment in [from, to).
func (l segmentReader) Read(in *catalog.Range, g *catalog.OpenSegment, from, to ident.Offset) iter.Seq2[[][]byte, error] {
	log := l.t.log.Segments().Segment(in, g)
	log.End = max(log.End, to) // a follower's commit offset may be past the known high watermark
	return log.SurvivingWindows(from, to)
}
