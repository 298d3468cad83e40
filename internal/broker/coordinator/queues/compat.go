package queues

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// This file holds what a queue does in a cluster that lacks a feature.

// requeues reports whether a redrive returns records to the queue instead of appending them to the topic.
func (q *instance) requeues() bool { return q.b.Level().Has(feature.Requeue) }

// wantedLetterStore returns the store that should hold the queue's dead letters. The caller must hold q.mu.
func (q *instance) wantedLetterStore() rq.LetterStore {
	if !q.b.Level().Has(feature.SideStores) {
		return q.state.Letters.Current
	}
	return rq.SideLetterStore(q.own.StoreNumber)
}

// canShardInOrder reports whether all nodes would divide the queue's jobs as its cursor is divided. Older ones go by the keys'
// hashes, also in a partitioned topic. The caller must hold q.mu.
func (q *instance) canShardInOrder() bool {
	return !q.state.Ordered || !q.state.Partitioned() || q.b.Level().Has(feature.ShardPositions)
}

// enableMarks makes the queue track suspects and conflicts if all nodes can read them. The caller must hold q.mu.
func (q *instance) enableMarks() { q.state.UsesMarks = q.b.Level().Has(feature.JobMarks) }

// writeCopies writes a batch of dead letters or delayed records. Once all nodes support it, the write is fenced, so
// that it cannot bring back an acknowledged record if it is applied late.
func (q *instance) writeCopies(to *statestore.Store, changes []kv.Change) error {
	if !q.b.Level().Has(feature.FencedCopies) {
		return to.Write(changes...)
	}
	return to.WriteFenced(q.env.Ctx, q.own.ConfirmOwnership, changes...)
}

// maxPerKey returns the value for rq.State.MaxPerKey. Older nodes cannot read a cursor that leaves the backlog of some keys
// in the log, so there is no limit while the cluster has any.
func (q *instance) maxPerKey() int {
	if !q.b.Level().Has(feature.PartialRanges) {
		return 0
	}
	return q.svc.cfg.MaxLine
}

// postpone sets aside records that are too large for one stored entry, until all nodes support storing the value
// separately; see Service.encodeStored. The caller must hold q.mu.
func (j *moveJob) postpone(places []keyindex.Place) { j.postponed = append(j.postponed, places...) }

// takePostponed returns the postponed records once they can be stored. The caller must hold q.mu.
func (j *moveJob) takePostponed() (places []keyindex.Place) {
	if len(j.postponed) > 0 && j.q.b.Level().Has(feature.LargeCopies) {
		places, j.postponed = j.postponed, nil
	}
	return places
}

// oldestForOlderShard returns the append time of this shard's oldest open record, or 0. The first shard of an older
// release derives the queue's age from it.
func (ds *describer) oldestForOlderShard(ctx context.Context) int64 {
	q := ds.q
	if q.b.Level().Has(feature.Schedule) {
		return 0
	}
	q.mu.Lock()
	oldest := q.state.Oldest()
	q.mu.Unlock()
	if len(oldest) == 0 {
		return 0
	}
	appended, _ := q.b.AppendTime(ctx, q.topic, oldest[0]) // an unreadable record only hides its age
	return int64(appended)
}
