package queues

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// keyErasureWait is how long a request waits for the erasure of keys, which continues afterwards.
const keyErasureWait = time.Second

var errErasingKeys = status.New(status.Unavailable, "the queue is still deleting its copies of the erased records")

// keyEraser deletes a queue's copies of erased records.
//
// Payloads move between the log, memory, runs, dead letters and the inbox in many goroutines, so a search alone would miss some. A session
// therefore gets the topic's erasures when it is loaded (instance.erased), and never buffers, delivers or stores a record that they
// cover. A session that lacks an erasure hands the queue over to a new one, with its leases, and the fences stop its late writes. The
// copies that remain then stay where they are, and one search finds them all. It stores no progress: the next coordinator starts again.
type keyEraser struct {
	q        *instance
	shards   *shardSet
	payloads *payloads
	reader   *logReader
	pages    pageEraser
	letters  letterEraser

	// The fields below are guarded by q.mu. requested and finished are numbers of erasures.
	task                backgroundTask
	requested, finished uint64
	reloading           bool
}

// serve starts the work for the erasures up to through, and fails unless it ends within keyErasureWait.
func (ke *keyEraser) serve(ctx context.Context, through uint64) error {
	q := ke.q
	if q.erased.Load().through() < through {
		return ke.reload(ctx, through)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.used, ke.requested = time.Now(), max(ke.requested, through)
	for until := time.Now().Add(keyErasureWait); ke.finished < through; {
		if q.own.Err() != nil || q.own.Draining() {
			return coord.ErrNotCoordinator
		}
		if !time.Now().Before(until) {
			return cmp.Or(ke.task.err, error(errErasingKeys))
		}
		ke.task.start(q, "failed to delete the copies of erased records", ke.run)
		if err := q.awaitChange(ctx, time.Until(until)); err != nil {
			return err
		}
	}
	return nil
}

// reload replaces the session with one that has the erasures up to through, unless they are finished.
func (ke *keyEraser) reload(ctx context.Context, through uint64) error {
	q := ke.q
	if err := q.b.SyncCatalog(ctx); err != nil {
		return err
	}
	switch t := q.svc.topicOf(q.key); {
	case t == nil || through <= t.Erased:
		return nil
	case through > t.LastErasure():
		return status.New(status.InvalidArgument, "topic %q has no erasure %d", q.topic, through)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	// In the background, because a handover waits for this request. A failure closes the session too.
	ke.reloading = ke.reloading || q.env.Go(func() { _ = q.own.HandOver(q.env.Ctx) })
	return errErasingKeys
}

// maintain frees the session's erasures once they are finished. The caller must hold q.mu.
func (ke *keyEraser) maintain(t *catalog.Topic) {
	if ke.q.erased.Load().through() <= t.Erased {
		ke.q.erased.Store(nil)
	}
}

func (ke *keyEraser) run(ctx context.Context) (err error) {
	q := ke.q
	q.mu.Lock()
	through, erased := ke.requested, q.erased.Load()
	q.mu.Unlock()
	if erased != nil {
		err = ke.erase(ctx, erased, through)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if err == nil {
		ke.finished = through
	}
	return err
}

func (ke *keyEraser) erase(ctx context.Context, erased *erasedKeys, through uint64) error {
	// The other shards come first, because they write dead letters, and may need the pages of the first.
	if err := ke.eraseInOtherShards(ctx, through); err != nil {
		return err
	}
	tainted, err := ke.pages.rewriteRuns(ctx, erased)
	if err != nil {
		return err
	}
	if err := ke.dropOpen(ctx, erased); err != nil {
		return err
	}
	if err := ke.pages.delete(ctx, tainted); err != nil {
		return err
	}
	if err := ke.q.own.SaveWithoutBase(ctx); err != nil || ke.q.state.Number > 0 {
		return err
	}
	return ke.letters.erase(ctx, erased)
}

func (ke *keyEraser) eraseInOtherShards(ctx context.Context, through uint64) error {
	q := ke.q
	if !q.state.IsSharded() || q.state.Number > 0 {
		return nil
	}
	m := q.partRequest(peerpb.QueuePartRequest_KIND_ERASE_KEYS)
	m.Erasure = through
	return q.svc.repeatWhileUnavailable(ctx, func() error {
		if _, err := ke.shards.callOthers(ctx, m); err != nil {
			return err
		}
		return ke.shards.publish(ctx) // drops their initial states, which have errors too
	})
}

// dropOpen removes the open records that are erased. The state has no keys, so those are all that can no longer be read.
func (ke *keyEraser) dropOpen(ctx context.Context, erased *erasedKeys) error {
	q := ke.q
	q.mu.Lock()
	open := slices.DeleteFunc(q.state.Payloads(), func(p rq.Payload) bool { return !erased.mayHave(p.Place) || q.prefetch.has(p.Place) })
	q.mu.Unlock()
	for places := placesOf(open); len(open) > 0; {
		records, err := ke.payloads.read(ctx, places[:min(len(places), maxClaim)], maxMoveBytes)
		n := max(len(records), 1)
		q.mu.Lock()
		switch {
		case err == nil:
			err = ke.dropMissing(open[:n], records)
		case !q.state.StillHas(open[0]):
			err = nil
		case isDamage(err) && !q.state.HasCopy(places[0]): // it may be another key's, and be repaired
			q.state.ForgetErrors(func(p keyindex.Place) bool { return p == places[0] })
			err = nil
		}
		if q.mu.Unlock(); err != nil {
			return err
		}
		open, places = open[n:], places[n:]
	}
	return nil
}

// dropMissing removes the open records that were read as nil. The caller must hold q.mu.
func (ke *keyEraser) dropMissing(open []rq.Payload, records []*quirev1.QueueRecord) error {
	q := ke.q
	defer q.notify()
	for i, p := range open {
		if records[i] != nil || !q.state.StillHas(p) {
			continue
		}
		if !q.state.Erase(q.b.Now(), p.Place) {
			return status.New(status.Unavailable, "a transaction of an erased job is not finished")
		}
		q.countMissed(1)
		q.own.MarkUnsaved()
		ke.reader.refillLagging()
	}
	return nil
}

func placesOf(open []rq.Payload) []keyindex.Place {
	places := make([]keyindex.Place, len(open))
	for i := range open {
		places[i] = open[i].Place
	}
	return places
}
