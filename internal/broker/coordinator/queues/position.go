package queues

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/backlog"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// surveyor builds the position of a queue from the states of its shards, each of which is loaded or stored. Acknowledgements are
// stored before they return, so the two differ only in what a claim changes.
type surveyor struct {
	svc     *Service
	topic   string
	removed logreader.Removals
	shards  []shardSnapshot
}

// shardSnapshot holds the parts of a shard's state that a surveyor reads.
type shardSnapshot struct {
	census  rq.Census
	skipped rq.Skipped
	// inLog lists the open records that have no copy.
	inLog []keyindex.Place
}

func (svc *Service) newSurveyor(topic string) *surveyor {
	return &surveyor{svc: svc, topic: topic, removed: svc.b.Removals(topic)}
}

// Position returns the position of a queue from the stored state of its first shard, and those of the others. It loads none.
func (svc *Service) Position(ctx context.Context, key, state []byte) (backlog.Position, error) {
	parts, err := svc.storedParts(ctx, key, state)
	if err != nil {
		return backlog.Position{}, err
	}
	topic, _ := svc.b.TopicName(ident.TopicID(key[1:]))
	sv := svc.newSurveyor(topic)
	sv.addStored(parts)
	sv.countDying(ctx)
	p := sv.position(ctx)
	p.Paused, p.Generation, p.StoredAt = parts[0].Paused, parts[0].Generation, parts[0].StoredAt
	return p, nil
}

// position is like Service.Position, but takes the first shard's state from memory. Only that shard may call it.
func (ds *describer) position(ctx context.Context) (backlog.Position, error) {
	q, sv := ds.q, ds.surveyOwn()
	if q.state.IsSharded() {
		stored, err := q.readStored(ctx)
		if err != nil {
			return backlog.Position{}, err
		}
		parts, err := q.svc.storedParts(ctx, q.key, stored)
		if err != nil {
			return backlog.Position{}, err
		}
		sv.addStored(parts[1:])
	}
	p := sv.position(ctx)
	p.Generation = q.keys.generation
	return p, nil
}

// surveyOwn returns a surveyor that has the state of this shard.
func (ds *describer) surveyOwn() *surveyor {
	q := ds.q
	sv := q.svc.newSurveyor(q.topic)
	q.mu.Lock()
	defer q.mu.Unlock()
	sv.add(q.state, q.now(), q.b.Now(), ds.missed.unnoticed(sv.removed))
	return sv
}

func (sv *surveyor) addStored(parts []*rq.State) {
	for _, s := range parts {
		day := max(sv.svc.b.Now(), s.StoredAt) // the clock of an inspected state starts when it was stored
		sv.add(s, day.Sub(s.StoredAt), day, unnoticedBy(s, sv.removed))
	}
}

func (sv *surveyor) add(s *rq.State, now time.Duration, day ident.Timestamp, lost rq.Loss) {
	sv.shards = append(sv.shards, shardSnapshot{rq.TakeCensus(s, now, day, lost), s.Skipped(), s.LogLocations()})
}

// countDying counts the jobs whose dead letters are not stored yet as dead, unless the storage quota keeps them in the queue.
// That predicts a description, which loads the queue and waits for the letters.
func (sv *surveyor) countDying(ctx context.Context) {
	if !slices.ContainsFunc(sv.shards, func(s shardSnapshot) bool { return s.census.Dying > 0 }) {
		return
	}
	ctx, cancel := countStep(ctx)
	defer cancel()
	if status.CodeOf(sv.svc.env.Quotas.ReserveStorage(ctx, sv.topic, 0, sv.shards[0].census.Ordered)) == status.Quota {
		return
	}
	for i := range sv.shards {
		sv.shards[i].census.CountDyingAsDead()
	}
}

// position combines the shards. It may read the log, to find what is left of the records that an ordered queue has skipped.
func (sv *surveyor) position(ctx context.Context) (p backlog.Position) {
	for i := range sv.shards {
		s := &sv.shards[i]
		if behind := s.census.Behind; i == 0 {
			p.At, p.NeedsScan = behind.From, behind.NeedsScan
		} else {
			p.At, p.NeedsScan = p.At.With(behind.From), true
		}
		gone := sv.svc.backlog.SkippedRemoval(ctx, sv.topic, &s.skipped, sv.removed)
		s.census.DropSkipped(gone.SkippedLoss)
		p.Shards = append(p.Shards, s.census)
		p.OldestSkipped = backlog.Earlier(p.OldestSkipped, sv.svc.backlog.OldestSkipped(ctx, sv.topic, &s.skipped, &gone))
		if j := slices.IndexFunc(s.inLog, func(at keyindex.Place) bool { return !sv.removed.Has(at) }); j >= 0 {
			p.FirstOpen = append(p.FirstOpen, s.inLog[j])
		}
	}
	t := rq.Tally(p.Shards, rq.Counts{}, 0) // these two need nothing from the disk
	p.Missed, p.Dead = t.Missed, t.Dead
	return p
}
