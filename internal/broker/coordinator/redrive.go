package coordinator

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// A redrive appends a dead letter's record to the topic and then deletes the dead letter. If it is interrupted in
// between, the retry must not append the record again. Two mechanisms prevent that:
//
//   - The record has a message ID derived from the dead letter, so the topic drops a retry within its duplicate
//     window. This covers a first attempt that is still in flight.
//   - Before the append, a marker beside the dead letter stores the topic's end. A retry that finds a marker
//     searches the topic from there for the message ID. This covers a retry after any length of time.
//
// A named producer for each dead letter would do the work of both, but would occupy one of the range's limited
// producer slots for a week.

const (
	// markerLevel is the feature level from which all nodes support redrive markers. A marker stores where the
	// topic ended before a dead letter was redriven, so that a retry can check whether the record was already
	// appended.
	markerLevel = 4
	// maxSearchBytes limits how much of the topic a retried redrive searches for the record of an earlier
	// attempt. That attempt saved the topic's end just before it appended, so a record that is not found within
	// this distance was almost certainly never appended.
	maxSearchBytes = 256 << 20
)

// markerPrefix returns the key prefix of the markers that record the queue's redrive attempts. It shares the
// prefix of the queue's oversized values, so that deleting the queue removes the markers too. The keys cannot
// collide, because no range ID starts with these bytes.
func (q *queue) markerPrefix() []byte { return append(overflowKey(queuePrefix(q.key)), "redrive"...) }

// markerKey returns the key under which an attempt to redrive the given dead letter is recorded.
func (q *queue) markerKey(letterKey []byte) []byte {
	return append(q.markerPrefix(), letterKey[len(letterKey)-placeSize:]...)
}

// loadMarkers returns, for each interrupted redrive of the queue, the cursor at which the topic ended before
// the attempt. The result is indexed by markerKey and is usually empty.
func (q *queue) loadMarkers(ctx context.Context, dead *statestore.Store) (map[string]string, error) {
	markers := map[string]string{}
	list := pageIterator{store: dead, prefix: q.markerPrefix()}
	for more := q.c.b.Level() >= markerLevel; more; {
		var items []kv.KeyValue
		var err error
		if items, more, err = list.next(ctx, maxPageKeys); err != nil {
			return nil, err
		}
		for i := range items {
			markers[string(items[i].Key)] = string(items[i].Value)
		}
	}
	return markers, nil
}

// redrive appends the records of the given dead letters to the topic again. It skips those that an earlier,
// interrupted attempt has already appended.
func (q *queue) redrive(ctx context.Context, dead *statestore.Store, letters []*storedLetter) error {
	appended, err := q.findRedriven(ctx, letters)
	if err != nil {
		return err
	}
	b := batch.NewBuilder(batch.Options{})
	var pending []*storedLetter
	for _, l := range letters {
		if appended[q.redriveID(l.letter)] {
			continue
		}
		r := l.letter.Record
		again := batch.Record{Key: r.Key, Value: r.Value, Time: ident.Timestamp(r.TimeUs), Expiry: ident.Timestamp(r.ExpiresUs)}
		if r.Deleted {
			again.Kind = batch.Tombstone
		}
		var complete bool
		if again.Headers, complete = redriveHeaders(r, q.redriveID(l.letter)); !complete {
			q.c.log.Warn("a redriven record has too many headers to keep its original IDs", "topic", q.topic, "queue", q.name, "record", r.Id)
		}
		if err := b.Add(&again); err != nil {
			return err
		}
		pending = append(pending, l)
	}
	if len(pending) == 0 {
		return nil
	}
	if err := q.writeMarkers(ctx, dead, pending); err != nil {
		return err
	}
	if err := q.confirmOwnership(ctx); err != nil {
		return err
	}
	done := make(chan error, 1)
	q.c.b.Produce(topics.ProduceRequest{Topic: q.topic, Batch: b.Finish()}, func(_ leader.Result, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return status.New(status.Unknown, "redrive outcome is unknown: the records may have been appended")
	}
}

// writeMarkers stores the topic's current end beside each dead letter that is about to be redriven, so that a
// retry knows where to search for the record. An existing marker is kept, because the append that followed it
// may still be applied.
func (q *queue) writeMarkers(ctx context.Context, dead *statestore.Store, letters []*storedLetter) error {
	if q.c.b.Level() < markerLevel {
		return nil
	}
	end, err := q.c.b.Resolve(ctx, q.topic, logreader.Start{Kind: logreader.StartEnd})
	if err != nil {
		return err
	}
	cursor := end.Encode()
	var changes []kv.Change
	for _, l := range letters {
		if l.marker == "" {
			l.marker = cursor
			changes = append(changes, kv.Change{Key: q.markerKey(l.key), Value: []byte(cursor)})
		}
	}
	return dead.Write(changes...)
}

// findRedriven searches the topic for records of the given dead letters that an interrupted redrive has already
// appended, and returns their message IDs.
func (q *queue) findRedriven(ctx context.Context, letters []*storedLetter) (map[string]bool, error) {
	wanted := map[string]map[string]bool{} // the message IDs to look for, by the cursor at which to start
	for _, l := range letters {
		if l.marker == "" {
			continue
		}
		if wanted[l.marker] == nil {
			wanted[l.marker] = map[string]bool{}
		}
		wanted[l.marker][q.redriveID(l.letter)] = true
	}
	found := map[string]bool{}
	for _, cursor := range slices.Sorted(maps.Keys(wanted)) {
		if err := q.searchMessages(ctx, cursor, wanted[cursor], found); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// searchMessages reads the topic from a cursor and looks for the message IDs in the wanted set. It moves each
// one that occurs to the found set.
func (q *queue) searchMessages(ctx context.Context, cursor string, wanted, found map[string]bool) error {
	var r batch.Reader
	for searched := 0; len(wanted) > 0; {
		if searched > maxSearchBytes {
			q.c.log.Warn("records of an interrupted redrive not found, appending them again",
				"topic", q.topic, "queue", q.name, "records", len(wanted), "searched_bytes", searched)
			return nil
		}
		d, err := q.c.b.Fetch(ctx, logreader.FetchRequest{Topic: q.topic, Start: logreader.Start{Kind: logreader.StartCursor, Cursor: cursor}})
		if status.CodeOf(err) == status.CursorInvalid {
			return nil // the topic was restored from a backup that ends before this cursor
		}
		if err != nil {
			return err
		}
		err = d.Each(&r, func(v *batch.View, _ int) error {
			for key, value := range v.Headers() {
				if string(key) == record.MessageIDHeader && wanted[string(value)] {
					delete(wanted, string(value))
					found[string(value)] = true
				}
			}
			return nil
		})
		for i := range d.Slices {
			searched += len(d.Slices[i].Batch)
		}
		d.Release()
		if err != nil || d.AtEnd {
			return err
		}
		if d.Cursor == cursor {
			return status.New(status.Unavailable, "cannot read to the end of topic %q right now", q.topic)
		}
		cursor = d.Cursor
	}
	return nil
}

// redriveID returns the message ID with which a dead letter is redriven. It includes the queue and the time of
// dead-lettering, because the same record can be dead-lettered in several queues, and again in a queue that was
// deleted and re-created.
func (q *queue) redriveID(letter *quirev1.DeadLetter) string {
	return "redrive-" + letter.Record.Id + "-" + strconv.FormatUint(uint64(q.tag), 36) + "-" + strconv.FormatInt(letter.DiedUs, 36)
}

// redriveHeaders returns the headers for a redriven record. They are the record's own headers, with its message
// ID replaced by the given one, plus headers that preserve its original IDs. Added headers that would exceed a
// record's limits are left out, and the boolean result is then false.
func redriveHeaders(r *quirev1.QueueRecord, messageID string) (headers []record.Header, complete bool) {
	added := []record.Header{record.MessageID(messageID)}
	redrivenBefore := slices.ContainsFunc(r.Headers, func(h *quirev1.Header) bool { return h.Key == record.OriginalIDHeader })
	if !redrivenBefore {
		added = append(added, record.Header{Key: record.OriginalIDHeader, Value: []byte(r.Id)})
	}
	size := 0
	for _, h := range r.Headers {
		switch {
		case h.Key != record.MessageIDHeader:
			key := strings.ToValidUTF8(h.Key, "\uFFFD")
			headers = append(headers, record.Header{Key: key, Value: h.Value})
			size += len(key) + len(h.Value)
		case !redrivenBefore:
			added = append(added, record.Header{Key: record.OriginalMessageIDHeader, Value: h.Value})
		}
	}
	for _, h := range added {
		if size += len(h.Key) + len(h.Value); size > record.MaxHeaderBytes || len(headers) == record.MaxHeaders {
			return headers, false
		}
		headers = append(headers, h)
	}
	return headers, true
}
