package topics

import (
	"cmp"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// leaderEnv implements leader.Env, the interface through which the leader state machine observes the broker.
type leaderEnv struct{ r *Range }

// Topic returns the topic's current catalog snapshot.
func (s leaderEnv) Topic() *catalog.Topic { return s.r.t.Info() }

// Present reads the range directly from the local catalog, which may be newer than the topic's snapshot.
func (s leaderEnv) Present() *catalog.Range { return s.r.b.catalogRange(s.r.t.id, s.r.id) }

// Timeline returns the catalog's timeline.
func (s leaderEnv) Timeline() uint64 { return s.r.b.Timeline() }

// Now returns the wall-clock time.
func (s leaderEnv) Now() ident.Timestamp { return s.r.b.clock.Timestamp() }

// Elapsed returns the monotonic time.
func (s leaderEnv) Elapsed() quorum.Instant { return s.r.b.replicas.Now() }

// Alive reports whether a store's node may lead the range.
func (s leaderEnv) Alive(id ident.StoreID) bool { return s.r.b.members.MayLead(s.r.Catalog(), id) }

// Room returns an error if the local disk's write queue is full and the range has no other live replica that could
// lead it.
func (s leaderEnv) Room(bytes int) error {
	if err := s.r.b.store.CheckQueueSpace(bytes); err != nil && !s.r.leader.HasLiveReplica() {
		return err
	}
	return nil
}

// Outdated reports whether a local segment's fsync policy differs from the topic's current setting.
func (s leaderEnv) Outdated(id ident.SegmentID) bool {
	seg, ok := s.r.b.store.Segment(id)
	return ok && seg.Info().Durability != durabilityOf(s.r.t.Info().Settings)
}

// Refusal returns the reason why the local replica last rejected a write.
func (s leaderEnv) Refusal() error { return s.r.localReplica.Load().LastRejection() }

// Failure returns the error that stopped the local replica or the segment store. If neither has failed, it
// returns the error for a closed broker.
func (s leaderEnv) Failure() error {
	return cmp.Or(s.r.localReplica.Load().Failure(), s.r.b.store.Err(), error(errClosed))
}

// Limit records in the metrics that the named resource limit was reached.
func (s leaderEnv) Limit(name string) { s.r.b.metrics.Limit(name) }

// Fault logs an unexpected error of the range.
func (s leaderEnv) Fault(what string, err error) {
	s.r.b.log.Error(what, "topic", s.r.t.name, "range", s.r.id, "err", err)
}
