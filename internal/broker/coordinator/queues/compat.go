package queues

import "github.com/quirelog/quire/internal/base/feature"

// This file holds what a queue does in a cluster that lacks a feature.

// canShardInOrder reports whether all nodes would divide the queue's jobs as its cursor is divided. Older ones go by the keys'
// hashes, also in a partitioned topic. The caller must hold q.mu.
func (q *instance) canShardInOrder() bool {
	return !q.state.Ordered || !q.state.Partitioned() || q.b.Level().Has(feature.ShardPositions)
}

// enableSchedule makes the queue use runs if all nodes can read them. The caller must hold q.mu.
func (q *instance) enableSchedule() {
	if !q.state.Schedule.Enabled && q.b.Level().Has(feature.Schedule) {
		q.state.Schedule.Enabled = true
	}
}
