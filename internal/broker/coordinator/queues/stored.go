package queues

import (
	"context"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// inspectQueue decodes the stored state of a queue or shard for a caller that does not coordinate it.
func (svc *Service) inspectQueue(key, stored []byte) (*rq.State, error) {
	s, _, err := rq.LoadOrRepair(stored, 0, 0)
	if err != nil {
		return nil, svc.dir.ExplainCorrupt(key, err)
	}
	return s, svc.attachTopic(key, s)
}

// readStored returns the stored state of the queue's first shard.
func (q *instance) readStored(ctx context.Context) ([]byte, error) {
	stored, err := q.svc.dir.ReadResident(ctx, q.key, 0)
	if err == nil && stored == nil {
		err = coord.ErrDeleted
	}
	return stored, err
}

// storedParts loads the states of all shards of a queue, given the stored state of the first shard.
func (svc *Service) storedParts(ctx context.Context, key, stored []byte) ([]*rq.State, error) {
	first, err := svc.inspectQueue(key, stored)
	if err == nil {
		err = first.ApplyReset(first)
	}
	if err != nil {
		return nil, err
	}
	parts := []*rq.State{first}
	for number := 1; number < first.Of; number++ {
		if stored, err = svc.dir.ReadResident(ctx, key, number); err != nil {
			return nil, err
		}
		if stored = first.PartState(number, stored); stored == nil {
			continue // the queue is being deleted
		}
		part, err := svc.inspectQueue(key, stored)
		if err == nil {
			err = part.ApplyReset(first)
		}
		if err != nil {
			return nil, err
		}
		parts = append(parts, part)
	}
	return parts, nil
}

// Holds returns the cursors of a queue's shards and the locations of their unacknowledged records, which retention must
// keep. It reads them from the stored states.
func (svc *Service) Holds(ctx context.Context, key, state []byte) (behind []cursors.Cursor, open []keyindex.Place, err error) {
	parts, err := svc.storedParts(ctx, key, state)
	for _, q := range parts {
		behind, open = append(behind, q.Cursor()), append(open, q.LogLocations()...)
	}
	return behind, open, err
}

// PlaceOfCopy returns the log location of a stored delayed record, given its key without the topic's prefix.
func PlaceOfCopy(key []byte) (p keyindex.Place, ok bool) {
	if len(key) < placeSize {
		return p, false
	}
	return placeOf(key), true
}
