package queues

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
)

// This file holds what a queue does in a cluster that lacks a feature.

// countForOlderShard adds this shard's numbers to its description, and returns its cursor. A first shard of feature level 9 sums
// those, instead of reading the shard's stored state.
func (ds *describer) countForOlderShard(ctx context.Context, d *quirev1.DescribeQueueResponse) string {
	p := ds.surveyOwn().position(ctx)
	d.Depth, d.Missed, d.Dead, d.Retention = p.Shards[0].Held, p.Missed, p.Shards[0].Dead, ds.retentionRisk(ctx, &p, 0)
	return p.At.Encode()
}

// besideOlderOwners adds reservations to the writes of a store if the next owner of the queue may raise no fence.
func (q *instance) besideOlderOwners(store statestore.Fenced) statestore.Fenced {
	if !q.b.Level().Has(feature.QueueFences) {
		return store.Reserving()
	}
	return store
}

// canForgetStores reports whether a former store of pages stays empty after a sweep. The fence does not stop the late page of an
// older owner, so the queue keeps sweeping there while the cluster has any.
func (q *instance) canForgetStores() bool { return q.b.Level().Has(feature.QueueFences) }

// canStoreDeletion reports whether all nodes can read the queue's Deleting flag. Without it, a deletion that a crash interrupts
// must be requested again.
func (q *instance) canStoreDeletion() bool {
	return q.state.IsSharded() || q.b.Level().Has(feature.QueueFences)
}

// canShardInOrder reports whether all nodes would divide the queue's jobs as its cursor is divided. Older ones go by the keys'
// hashes, also in a partitioned topic. The caller must hold q.mu.
func (q *instance) canShardInOrder() bool {
	return !q.state.Ordered || !q.state.Partitioned() || q.b.Level().Has(feature.ShardPositions)
}

// indexForOlderOwners returns the write of the index entry by which an older owner finds the redriven job with the given key.
func (q *instance) indexForOlderOwners(key []byte) []leader.KeyWrite {
	if q.b.Level().Has(feature.RedriveInbox) {
		return nil
	}
	return []leader.KeyWrite{{Key: indexEntryOf(key), Value: []byte{1}}}
}

// requireEndClaims returns an error unless all nodes can end the claims that wait there.
func (svc *Service) requireEndClaims() error {
	return svc.b.Level().Require(feature.EndClaims, "ending claims")
}

// keepErrors makes the state note the errors of jobs once all nodes can read them. The caller must hold q.mu.
func (q *instance) keepErrors() {
	if q.b.Level().Has(feature.JobErrors) {
		q.state.KeepErrors(q.now(), q.b.Now())
	}
}

// canStoreHeldKeys reports whether all nodes can read the keys that canceled jobs hold. Without that, the next coordinator frees
// such a key at once.
func (q *instance) canStoreHeldKeys() bool { return q.b.Level().Has(feature.CanceledKeys) }

// requireFailureCommits returns an error if the coordinator of a queue might ignore a transaction's failure, and acknowledge its jobs.
func (svc *Service) requireFailureCommits() error {
	return svc.b.Level().Require(feature.FailureCommits, "committing effects with a nack, reject or snooze")
}

// canStoreCanceledAttempts reports whether all nodes can read the attempts of canceled jobs. Without that, only the response to
// the cancellation has them.
func (q *instance) canStoreCanceledAttempts() bool { return q.b.Level().Has(feature.CanceledKeys) }

// requireImport returns an error while some node would ignore the jobs in a request.
func (q *instance) requireImport() error {
	return q.b.Level().Require(feature.RestoredReaders, "restoring jobs")
}
