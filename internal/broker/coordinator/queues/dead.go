package queues

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// deadTopic is the internal cache that stores the dead letters of all queues (Q2). A key consists of
// queuePrefix and the record's location.
const deadTopic = statestore.Dead

// placeSize is the size of an encoded record location in a key.
const placeSize = 16

func queuePrefix(key []byte) []byte { return statestore.QueuePrefix(key) }

func (q *queue) deadKey(p keyindex.Place) []byte { return appendPlace(queuePrefix(q.key), p) }

// appendPlace appends a record location to a key. placeOf decodes it.
func appendPlace(key []byte, p keyindex.Place) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(key, uint64(p.Range)), uint64(p.Offset))
}

// startDeadLettering passes the records that were newly marked for dead-lettering to the background job that
// stores them. The caller must hold q.mu.
func (q *queue) startDeadLettering() { q.submitMove(&q.deadLetterJob, q.state.DrainDying()) }

// writeDeadLetters stores dead letters for the first records in the given list, deletes any copies of them from
// the store of delayed records, and returns how many it handled. It is safe to retry, because the queue keeps
// tracking the records until the write is known to be durable.
func (q *queue) writeDeadLetters(places []keyindex.Place, reserve reserveFunc) (int, error) {
	records, err := q.readRecords(q.env.Ctx, places, maxMoveBytes)
	if err != nil {
		return 0, err
	}
	places = places[:len(records)]
	letters := make([]quirev1.DeadLetter, len(records))
	q.mu.Lock()
	for i, r := range records {
		if r != nil {
			r.Attempt = q.state.Attempts(places[i])
			letters[i] = quirev1.DeadLetter{Record: r, DiedUs: int64(q.b.Now()), Reason: q.state.Reason(places[i])}
		}
	}
	q.mu.Unlock()
	var values, changes []kv.Change
	var later []keyindex.Place
	for i, r := range records {
		if r == nil {
			continue
		}
		ok, err := q.svc.encodeStored(q.deadKey(places[i]), &letters[i], r, &values, &changes)
		if err != nil {
			return 0, err
		}
		if !ok {
			later = append(later, places[i])
		}
	}
	if err := reserve(values, changes); err != nil {
		return 0, err
	}
	scheduled := q.markLeaving(places, later)
	dead, err := q.b.StateStore(q.env.Ctx, deadTopic)
	if err != nil {
		return 0, err
	}
	if err := dead.Write(values...); err != nil {
		return 0, err
	}
	if err := q.store(dead, changes); err != nil {
		return 0, err
	}
	if err := q.deleteScheduled(q.env.Ctx, scheduled); err != nil {
		return 0, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.deadLetterJob.postponed = append(q.deadLetterJob.postponed, later...)
	for i, p := range places {
		switch {
		case records[i] == nil:
			q.dropMissing(p)
		case slices.Contains(later, p):
		case q.state.MarkDeadLettered(p):
			q.svc.records.WithLabelValues("dead").Inc()
		}
	}
	return len(places), nil
}

// markLeaving prepares the deletion of records from the schedule, the store of delayed records. It returns
// their keys in that store, and marks the records so that a scan of the store does not deliver them again. It
// skips records that are not in the store, and those listed in the second argument.
func (q *queue) markLeaving(places, later []keyindex.Place) (keys [][]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range places {
		if due := q.state.Due(p); due > 0 && !slices.Contains(later, p) {
			q.leaving[p] = due
			keys = append(keys, q.dueKey(due, p))
		}
	}
	return keys
}

// listDead returns a page of dead letters, ordered by range and offset. Before the first page, it waits briefly
// for pending dead letters to be written, so that earlier rejects are included.
func (q *queue) listDead(ctx context.Context, m *quirev1.ListDeadLettersRequest) (*quirev1.ListDeadLettersResponse, error) {
	limit := coord.PageLimit(m.Limit)
	var after []byte
	var elsewhere uint64
	var err error
	if m.After != "" {
		key, ok := q.letterKey(m.After)
		if !ok {
			return nil, status.New(status.InvalidArgument, "invalid dead letter ID %q", m.After)
		}
		after = key
	} else if elsewhere, err = q.awaitLetters(ctx); err != nil {
		return nil, err
	}
	dead, err := q.b.StateStore(ctx, deadTopic)
	if err != nil {
		return nil, err
	}
	list := statestore.Pages{Store: dead, Prefix: letterPrefix(q.key), After: after}
	out := &quirev1.ListDeadLettersResponse{}
	for size, more := 0, true; more && len(out.Letters) < limit; {
		var items []kv.KeyValue
		if items, more, err = list.Next(ctx, limit-len(out.Letters)); err != nil {
			return nil, err
		}
		for i := range items {
			letter, err := q.decodeLetter(ctx, dead, &items[i])
			if err != nil {
				return nil, err
			}
			if letter == nil {
				continue
			}
			if size += letter.SizeVT(); size > maxClaimBytes && len(out.Letters) > 0 {
				out.Next = out.Letters[len(out.Letters)-1].Id
				return out, nil
			}
			out.Letters = append(out.Letters, letter)
		}
	}
	if list.After != nil {
		out.Next = letterPosition(list.After)
	} else if m.After == "" {
		q.setDeadCount(uint64(len(out.Letters)) - elsewhere)
	}
	return out, nil
}

// awaitLetters waits for all shards of the queue to write their pending dead letters, and returns the total
// number of dead letters in the other shards.
func (q *queue) awaitLetters(ctx context.Context) (elsewhere uint64, err error) {
	if err := q.awaitMove(ctx, &q.deadLetterJob); err != nil {
		return 0, err
	}
	others, err := q.callOtherParts(ctx, partRequest(&q.own.Target, peerpb.QueuePartRequest_KIND_COUNT_DEAD))
	for _, other := range others {
		elsewhere += other.GetDead()
	}
	return elsewhere, err
}

// decodeLetter decodes a stored dead letter. It returns nil if the letter was already redriven or discarded.
func (q *queue) decodeLetter(ctx context.Context, dead *statestore.Store, stored *kv.KeyValue) (*quirev1.DeadLetter, error) {
	letter := &quirev1.DeadLetter{}
	if err := decodeStored(stored.Value, letter); err != nil {
		return nil, err
	}
	if there, err := loadOverflow(ctx, dead, stored.Key, stored.Value, letter.Record); !there || err != nil {
		return nil, err
	}
	letter.Id, letter.Record.Id = q.letterID(stored), q.recordID(placeOf(stored.Key), letter.Record)
	return letter, nil
}

// setDeadCount corrects this queue shard's count of dead letters, after a complete listing has shown the true
// number.
func (q *queue) setDeadCount(n uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.state.Dead != n {
		q.state.Dead = n
		q.own.MarkUnsaved()
	}
}

// settleDead redrives or discards dead letters.
func (q *queue) settleDead(ctx context.Context, m *quirev1.SettleDeadLettersRequest) (*quirev1.SettleDeadLettersResponse, error) {
	if len(m.Ids) == 0 || len(m.Ids) > maxClaim {
		return nil, status.New(status.InvalidArgument,
			"number of dead letter IDs must be between 1 and %d, got %d", maxClaim, len(m.Ids))
	}
	// A redrive only checks that the storage quota is not exhausted. It reserves nothing, because each appended
	// record replaces a dead letter.
	if m.Redrive {
		if err := q.env.Quotas.ReserveStorage(ctx, q.topic, 0, false); err != nil {
			return nil, err
		}
	}
	dead, err := q.b.StateStore(ctx, deadTopic)
	if err != nil {
		return nil, err
	}
	if err := q.ensureDeadLettered(ctx, m.Ids); err != nil {
		return nil, err
	}
	release := partRequest(&q.own.Target, peerpb.QueuePartRequest_KIND_RELEASE_DEAD)
	release.DeadLetters = m.Ids
	if _, err := q.callOtherParts(ctx, release); err != nil {
		return nil, err
	}
	select {
	case q.deadLock <- struct{}{}:
		defer func() { <-q.deadLock }()
	case <-ctx.Done():
		return nil, coord.Canceled(ctx)
	}
	unknown, err := q.settleLetters(ctx, dead, m)
	if err != nil {
		return nil, err
	}
	return &quirev1.SettleDeadLettersResponse{Unknown: unknown}, nil
}

// ensureDeadLettered waits until the queue's durable state no longer lists the given records as waiting to be
// dead-lettered. Their dead letters must not be deleted before that, or the next coordinator would write them
// again. It returns a retryable error if one is still being written.
func (q *queue) ensureDeadLettered(ctx context.Context, ids []string) error {
	if err := q.finishHeldLetters(ctx, ids); err != nil {
		return err
	}
	q.mu.Lock()
	for _, id := range ids {
		if key, ok := q.letterKey(id); ok && q.state.IsDying(placeOf(key)) {
			q.mu.Unlock()
			return status.New(status.Unavailable, "dead letter %s is still being written", id)
		}
	}
	done := q.own.Save()
	q.mu.Unlock()
	return q.own.AwaitSave(ctx, done)
}

// storedLetter is a dead letter that is being redriven or discarded.
type storedLetter struct {
	key     []byte
	version string
	// size is the number of bytes that the letter holds in memory.
	size int
	// overflowed is set if the record was too large for one entry, so that its value is stored under a separate
	// key.
	overflowed bool
	// letter is the decoded dead letter. It is nil for a discard, which must also work for a damaged one.
	letter *quirev1.DeadLetter
	// marker is a cursor to where the topic ended just before an earlier attempt to redrive this dead letter. A
	// retry searches from there for the redriven record. It is empty if no attempt was recorded.
	marker string
}

// settleLetters redrives or discards dead letters in batches of about maxMoveBytes. It returns the indexes of
// the IDs that match no dead letter.
func (q *queue) settleLetters(ctx context.Context, dead *statestore.Store, m *quirev1.SettleDeadLettersRequest) (unknown []uint32, err error) {
	markers, err := q.loadMarkers(ctx, dead)
	if err != nil {
		return nil, err
	}
	var letters []*storedLetter
	size, seen := 0, map[string]bool{}
	for i, id := range m.Ids {
		var l *storedLetter
		if key, ok := q.letterKey(id); ok && !seen[string(key)] {
			if l, err = q.loadLetter(ctx, dead, id, key, m.Redrive); err != nil {
				return nil, err
			}
			seen[string(key)] = l != nil
		}
		if l == nil {
			unknown = append(unknown, uint32(i))
			continue
		}
		if size += l.size; size > maxMoveBytes {
			if err := q.settleBatch(ctx, dead, letters, m); err != nil {
				return nil, err
			}
			letters, size = nil, l.size
		}
		l.marker = markers[string(q.markerKey(l.key))]
		letters = append(letters, l)
	}
	return unknown, q.settleBatch(ctx, dead, letters, m)
}

// loadLetter returns the dead letter at key, with its record if decode is set, or nil if there is none with that ID.
func (q *queue) loadLetter(ctx context.Context, dead *statestore.Store, id string, key []byte, decode bool) (*storedLetter, error) {
	v, err := dead.Get(ctx, key)
	if v.Key = key; err != nil || !v.Found || q.letterID(&v) != id {
		return nil, err
	}
	l := &storedLetter{key: key, version: v.Version, overflowed: hasOverflow(v.Value)}
	if decode {
		if l.letter, err = q.decodeLetter(ctx, dead, &v); l.letter == nil || err != nil {
			return nil, err
		}
		l.size = l.letter.SizeVT()
	}
	return l, nil
}

// settleBatch deletes dead letters, after appending or requeueing their records if redrive is set.
func (q *queue) settleBatch(ctx context.Context, dead *statestore.Store, letters []*storedLetter, m *quirev1.SettleDeadLettersRequest) (err error) {
	if m.Redrive {
		if letters, err = q.redrive(ctx, dead, letters, m.AllReaders); err != nil || len(letters) == 0 {
			return err
		}
	}
	var values, letterKeys [][]byte
	for _, l := range letters {
		letterKeys = append(letterKeys, l.key)
		if l.overflowed {
			values = append(values, overflowKey(l.key))
		}
	}
	if err := dead.Delete(ctx, values...); err != nil {
		return err
	}
	if err := dead.Delete(ctx, letterKeys...); err != nil {
		return err
	}
	q.mu.Lock()
	q.state.DeadSettled(uint64(len(letters)))
	q.own.MarkUnsaved()
	q.mu.Unlock()
	q.deleteMarkers(ctx, dead, letters)
	return nil
}
