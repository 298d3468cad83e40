package queues

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// A queue keeps only the locations of its open records, and compaction may want their segment while they are leased,
// waiting for a retry or blocked by their key. Before it trims the segment, compaction rescues them: it copies them to
// rescueTopic, where the queue looks for any record that the log no longer has. One failing job thus
// neither is lost nor keeps a segment on disk.
//
// A rescued record is only a payload. The queue's state alone decides what is delivered, so a copy that is written
// twice is harmless, and any node can write one from the stored state. That state can lack the records that the queue
// has read in the last moment; recoverRecords handles those.

// rescuedRecords is the set of rescued records of one queue.
type rescuedRecords struct {
	svc   *Service
	store statestore.Fenced
	// queue is the key of the queue's state.
	queue []byte
	// values and entries are the writes that add has collected, and size is their total size.
	values, entries []kv.Change
	size            int
}

func (svc *Service) rescuedOf(ctx context.Context, key []byte) (*rescuedRecords, error) {
	store, err := svc.openStoreAsGuest(ctx, rescueTopic, key)
	return &rescuedRecords{svc: svc, store: store, queue: key}, err
}

func (s *rescuedRecords) key(p keyindex.Place) []byte { return appendPlace(rescuedPrefix(s.queue), p) }

// list returns the keys of the set, sorted.
func (s *rescuedRecords) list(ctx context.Context) (all [][]byte, err error) {
	for after := []byte(nil); ; {
		var keys [][]byte
		keys, after, err = s.store.ScanKeys(ctx, rescuedPrefix(s.queue), after)
		if all = append(all, keys...); err != nil || after == nil {
			return all, err
		}
	}
}

// lacking returns those of the locations that are not in the set. It modifies the slice.
func (s *rescuedRecords) lacking(ctx context.Context, places []keyindex.Place) ([]keyindex.Place, error) {
	keys, err := s.list(ctx)
	return slices.DeleteFunc(places, func(p keyindex.Place) bool {
		_, found := slices.BinarySearchFunc(keys, s.key(p), bytes.Compare)
		return found
	}), err
}

// add copies v as the record at p. It is durable after flush.
func (s *rescuedRecords) add(ctx context.Context, p keyindex.Place, v *batch.View) error {
	r := &quirev1.QueueRecord{}
	fillRecord(r, v, bytes.Clone)
	if err := s.svc.encodeStored(s.key(p), r, r, &s.values, &s.entries); err != nil {
		return err
	}
	if s.size += r.SizeVT(); s.size < maxMoveBytes {
		return nil
	}
	return s.flush(ctx)
}

func (s *rescuedRecords) flush(ctx context.Context) error {
	values, entries := s.values, s.entries
	s.values, s.entries, s.size = nil, nil, 0
	return writeStored(ctx, s.store, values, entries)
}

// dropFinished deletes the records that are no longer open in the queue's stored state.
func (s *rescuedRecords) dropFinished(ctx context.Context) error {
	keys, err := s.list(ctx) // before the state, which then includes every record that was open when it was rescued
	if err != nil || len(keys) == 0 {
		return err
	}
	l, err := s.svc.dir.LookUp(ctx, s.queue)
	var parts []*rq.State
	if err == nil && l.State() != nil {
		parts, err = s.svc.storedParts(ctx, s.queue, l.State())
	}
	if err != nil || len(parts) == 0 || parts[0].Deleting {
		return err // a deletion removes all of them
	}
	var gone [][]byte
	for _, key := range keys {
		if !slices.ContainsFunc(parts, func(q *rq.State) bool { return q.Has(placeOf(key)) }) {
			gone = append(gone, overflowKey(key), key)
		}
	}
	return s.store.Delete(ctx, gone...)
}

// RescueOpenJobs implements topics.RescueFunc.
func (svc *Service) RescueOpenJobs(ctx context.Context, topic ident.TopicID, before keyindex.Place) error {
	name, known := svc.b.TopicName(topic)
	if !known || !svc.b.HasStateStore(statestore.Readers) {
		return nil
	}
	var failed error
	err := svc.dir.ScanStates(ctx, directory.PrefixOf(directory.Queue, topic), func(key, state []byte) error {
		parts, err := svc.storedParts(ctx, key, state)
		var places []keyindex.Place
		for _, q := range parts {
			places = append(places, q.LogLocations()...)
		}
		places = slices.DeleteFunc(places, func(p keyindex.Place) bool { return p.Range != before.Range || p.Offset >= before.Offset })
		if err == nil && len(places) > 0 && !parts[0].Deleting {
			err = svc.rescue(ctx, name, key, places)
		}
		failed = errors.Join(failed, err) // one queue must not cost the others their jobs
		return ctx.Err()
	})
	return errors.Join(err, failed)
}

// rescue copies records of the queue with the given key from the log.
func (svc *Service) rescue(ctx context.Context, topic string, key []byte, places []keyindex.Place) error {
	set, err := svc.rescuedOf(ctx, key)
	if err == nil {
		places, err = set.lacking(ctx, places)
	}
	if err != nil || len(places) == 0 {
		return err
	}
	var failed error
	err = svc.b.RecordsAt(ctx, topic, places, func(i int, _ *batch.Header, v *batch.View) {
		if failed == nil {
			failed = set.add(ctx, places[i], v)
		}
	})
	if err = errors.Join(err, failed, set.flush(ctx)); err != nil {
		return err
	}
	return set.dropFinished(ctx)
}
