package queues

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

// A redrive returns a dead letter to its own queue; see requeue. In a log without a key index, it first appends a copy
// that only stream readers receive. The copy names no queue, so it needs no rule for queues that are reset, created
// later, or deleted and created again: they all read the original, once.
//
// A redrive for all readers appends an ordinary record instead, and then deletes the dead letter.
//
// If a redrive is interrupted after the append, the retry must not append the record again. Two mechanisms prevent that:
//
//   - The record has a message ID derived from the dead letter, so the topic drops a retry within its duplicate
//     window. This covers a first attempt that is still in flight.
//   - Before the append, a marker beside the dead letter stores the topic's end. A retry that finds a marker
//     searches the topic from there for the message ID. This covers a retry after any length of time.
//
// A named producer for each dead letter would do the work of both, but would occupy one of the range's limited
// producer slots for a week.

const (
	// maxSearchBytes limits how much of the topic a retried redrive searches for the record of an earlier
	// attempt. That attempt saved the topic's end just before it appended, so a record that is not found within
	// this distance was almost certainly never appended.
	maxSearchBytes = 256 << 20
	// copySuffix ends the message ID of a copy for stream readers, so that the topic does not drop a later redrive
	// for all readers as its duplicate.
	copySuffix = ".copy"
)

// redrive has dead letters delivered again. It returns those that it has appended for all readers or that are erased,
// which the caller must delete.
func (rd *redriver) redrive(ctx context.Context, letters []*storedLetter, allReaders bool) ([]*storedLetter, error) {
	q := rd.q
	if allReaders && q.compacted {
		return nil, status.New(status.WrongTopicType, "cannot redrive to all readers of topic %q, because that would overwrite a newer "+
			"value or add a delta twice: redrive to this queue alone", q.topic)
	}
	letters, erased := rd.splitErased(letters)
	appended, err := rd.findRedriven(ctx, letters)
	if err != nil {
		return nil, err
	}
	if allReaders {
		return append(erased, letters...), rd.appendAgain(ctx, letters, batch.Data, appended)
	}
	// An interrupted redrive for all readers has reached this queue too, so it only remains to delete the dead letter.
	var delivered, own []*storedLetter
	for _, l := range letters {
		if appended[rd.redriveID(l.letter, batch.Data)] {
			delivered = append(delivered, l)
		} else {
			own = append(own, l)
		}
	}
	if !q.keyed {
		if err := rd.appendAgain(ctx, own, batch.Restated, appended); err != nil {
			return nil, err
		}
	}
	for _, l := range own {
		rd.setRedriveHeaders(l.letter)
	}
	return append(erased, delivered...), rd.requeue(ctx, own)
}

// splitErased separates the dead letters that an unfinished erasure covers. It would not cover their new copies in the log. The request
// for an erasure brings the catalogs of the nodes up to date before it returns.
func (rd *redriver) splitErased(letters []*storedLetter) (kept, erased []*storedLetter) {
	keys := rd.q.svc.erasedKeysOf(rd.q.key)
	for _, l := range letters {
		if keys.has(placeOf(l.key), l.letter.Record.Key) {
			erased = append(erased, l)
		} else {
			kept = append(kept, l)
		}
	}
	return kept, erased
}

// appendAgain appends the records of dead letters to the topic, in a batch of the given kind. It skips those whose
// message IDs are in appended.
func (rd *redriver) appendAgain(ctx context.Context, letters []*storedLetter, kind batch.Kind, appended map[string]bool) error {
	q := rd.q
	b := batch.NewBuilder(batch.Options{Kind: kind, LargeHeaders: true})
	var pending []*storedLetter
	largeHeaders := false
	for _, l := range letters {
		id := rd.redriveID(l.letter, kind)
		if appended[id] {
			continue
		}
		r := l.letter.Record
		again := batch.Record{Key: r.Key, Value: r.Value, Time: ident.Timestamp(r.TimeUs), Expiry: ident.Timestamp(r.ExpiresUs)}
		if r.Deleted {
			again.Kind = batch.Tombstone
		}
		var complete bool
		if again.Headers, complete = redriveHeaders(r, id); !complete {
			q.env.Log.Warn("a redriven record has too many headers to keep its original IDs", "topic", q.topic, "queue", q.name, "record", r.Id)
		}
		if err := b.Add(&again); err != nil {
			return err
		}
		pending, largeHeaders = append(pending, l), largeHeaders || again.HeaderBytes() > record.MaxHeaderBytes
	}
	if len(pending) == 0 {
		return nil
	}
	if err := rd.writeMarkers(ctx, pending); err != nil {
		return err
	}
	if err := q.own.ConfirmOwnership(ctx); err != nil {
		return err
	}
	done := make(chan error, 1)
	req := topics.ProduceRequest{Topic: q.topic, Batch: b.Finish(), Redriven: kind == batch.Restated || largeHeaders}
	q.b.Produce(req, func(_ leader.Result, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return status.New(status.Unknown, "redrive outcome is unknown: the records may have been appended")
	}
}

// loadMarkers returns, for each interrupted redrive of the queue, the cursor at which the topic ended before
// the attempt. The result is indexed by storeKeys.marker and is usually empty.
func (rd *redriver) loadMarkers(ctx context.Context) (map[string]string, error) {
	markers := map[string]string{}
	list := statestore.Pages{Store: rd.q.letters, Prefix: rd.q.keys.markerPrefix()}
	for more := true; more; {
		var items []kv.KeyValue
		var err error
		if items, more, err = list.Next(ctx, statestore.MaxPageKeys); err != nil {
			return nil, err
		}
		for i := range items {
			markers[string(items[i].Key)] = string(items[i].Value)
		}
	}
	return markers, nil
}

// writeMarkers stores the topic's current end beside each dead letter that is about to be redriven, so that a
// retry knows where to search for the record. An existing marker is kept, because the append that followed it
// may still be applied.
func (rd *redriver) writeMarkers(ctx context.Context, letters []*storedLetter) error {
	q := rd.q
	end, err := q.b.Resolve(ctx, q.topic, logreader.Start{Kind: logreader.StartHighWatermark})
	if err != nil {
		return err
	}
	cursor := end.Encode()
	var changes []kv.Change
	for _, l := range letters {
		if l.marker == "" {
			l.marker = cursor
			changes = append(changes, kv.Change{Key: q.keys.marker(l.key), Value: []byte(cursor)})
		}
	}
	return q.letters.write(ctx, func(to statestore.Fenced) error { return to.Write(ctx, changes...) })
}

// findRedriven searches the topic for records of the given dead letters that an interrupted redrive has already
// appended, and returns their message IDs.
func (rd *redriver) findRedriven(ctx context.Context, letters []*storedLetter) (map[string]bool, error) {
	wanted := map[string]map[string]bool{} // the IDs of the redrives to look for, by the cursor at which to start
	for _, l := range letters {
		if l.marker == "" {
			continue
		}
		if wanted[l.marker] == nil {
			wanted[l.marker] = map[string]bool{}
		}
		wanted[l.marker][rd.redriveID(l.letter, batch.Data)] = true
	}
	found := map[string]bool{}
	for _, cursor := range slices.Sorted(maps.Keys(wanted)) {
		if err := rd.searchMessages(ctx, cursor, wanted[cursor], found); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// searchMessages reads the topic from a cursor and looks for the message IDs in the wanted set, with or without
// copySuffix. It adds each one that occurs to the found set.
func (rd *redriver) searchMessages(ctx context.Context, cursor string, wanted, found map[string]bool) error {
	q := rd.q
	var r batch.Reader
	for searched := 0; len(wanted) > 0; {
		if searched > maxSearchBytes {
			q.env.Log.Warn("stopped searching for the records of an interrupted redrive, and appending those that were not found",
				"topic", q.topic, "queue", q.name, "records", len(wanted), "searched_bytes", searched)
			return nil
		}
		d, err := q.b.Fetch(ctx, logreader.FetchRequest{
			Topic: q.topic, Start: logreader.Start{Kind: logreader.StartCursor, Cursor: cursor},
			Filter: logreader.Filter{Uncommitted: true}, // they may follow an open Kafka transaction
		})
		if status.CodeOf(err) == status.CursorInvalid {
			return nil // the topic was restored from a backup that ends before this cursor
		}
		if err != nil {
			return err
		}
		err = d.Each(&r, func(v *batch.View, _ int) error {
			for key, value := range v.Headers() {
				if string(key) == record.MessageIDHeader && wanted[strings.TrimSuffix(string(value), copySuffix)] {
					delete(wanted, string(value)) // a copy may still be followed by a redrive for all readers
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
// deleted and re-created. kind is that of the batch.
func (rd *redriver) redriveID(letter *quirev1.DeadLetter, kind batch.Kind) string {
	id := "redrive-" + letter.Record.Id + "-" + strconv.FormatUint(uint64(queueHash(rd.q.key)), 36) + "-" + strconv.FormatInt(letter.DiedUs, 36)
	if kind == batch.Restated {
		id += copySuffix
	}
	return id
}

// setRedriveHeaders gives a job the headers of its copy in the log. In a topic that gets no copy, the job keeps its message ID.
func (rd *redriver) setRedriveHeaders(letter *quirev1.DeadLetter) {
	r, messageID := letter.Record, ""
	if !rd.q.keyed {
		messageID = rd.redriveID(letter, batch.Restated)
	} else if i := slices.IndexFunc(r.Headers, func(h *quirev1.Header) bool { return h.Key == record.MessageIDHeader }); i >= 0 {
		messageID = string(r.Headers[i].Value)
	}
	headers, _ := redriveHeaders(r, messageID)
	r.Headers = nil
	for _, h := range headers {
		r.Headers = append(r.Headers, &quirev1.Header{Key: h.Key, Value: h.Value})
	}
}

// redriveHeaders returns the headers for a redriven record. They are the record's own headers, with its message
// ID replaced by the given one, if any, plus headers that preserve its original IDs. Added headers that would exceed a
// record's limits are left out, and the boolean result is then false.
func redriveHeaders(r *quirev1.QueueRecord, messageID string) (headers []record.Header, complete bool) {
	var added []record.Header
	if messageID != "" {
		added = append(added, record.MessageID(messageID))
	}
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
	limit := record.MaxHeaderBytes
	if size > limit { // a Kafka client has written the record, so all nodes accept large headers
		limit = batch.MaxStoredHeaderBytes
	}
	for _, h := range added {
		if size += len(h.Key) + len(h.Value); size > limit || len(headers) == record.MaxHeaders {
			return headers, false
		}
		headers = append(headers, h)
	}
	return headers, true
}
