package queues

import (
	"bytes"
	"context"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
)

// maxPeekFetches limits the fetches with which a page searches the log, and also those with which it finds the keys of the
// unread jobs before it. One fetch has at most readBytes and 10,000 records.
const maxPeekFetches = 16

// logPage builds one page of a listing of the jobs that a shard has not read yet.
//
// In an ordered queue, such a job is also blocked by an earlier unread job of its key. A page token cannot hold those keys, so
// each page reads them again, from the queue's cursor on. If they are too many, it marks the jobs that it cannot decide on.
type logPage struct {
	pk      *peeker
	pq      peekQuery
	now     ident.Timestamp
	ordered bool
	// heldKeys has the key hashes of the earlier unread jobs that are due. missesKeys is set if it may lack some.
	heldKeys   map[uint64]bool
	missesKeys bool

	out  quirev1.PeekQueueResponse
	size int
}

// unreadJob is a fetched record and its state.
type unreadJob struct {
	rq.LogRecord
	view    *batch.View
	keyHash uint64
	class   rq.Class
	check   *rq.KeyQuery
}

var errPageFull = errors.New("the page is full")

// peekLog returns a page of the jobs that this shard has not read yet, in the order of the log.
func (pk *peeker) peekLog(ctx context.Context, pq peekQuery) (*quirev1.PeekQueueResponse, error) {
	q := pk.q
	q.mu.Lock()
	lp := &logPage{pk: pk, pq: pq, now: q.b.Now(), ordered: q.state.Ordered, heldKeys: map[uint64]bool{}}
	cursor := q.state.Cursor().Encode()
	q.mu.Unlock()
	if err := q.own.ConfirmOwnership(ctx); err != nil {
		return nil, err
	}
	if pq.at.cursor != "" {
		if err := lp.readEarlierKeys(ctx, cursor); err != nil {
			return nil, err
		}
		cursor = pq.at.cursor
	}
	for range maxPeekFetches {
		var atEnd bool
		var err error
		cursor, atEnd, err = lp.fetch(ctx, cursor, func(job *unreadJob) error { return lp.add(ctx, job) })
		if errors.Is(err, errPageFull) {
			break
		}
		if err != nil {
			return nil, err
		}
		if atEnd {
			lp.out.Next = pk.nextSource(pq)
			return &lp.out, nil
		}
	}
	lp.out.Next = peekPosition{source: pq.at.source, cursor: cursor}.encode()
	return &lp.out, nil
}

// readEarlierKeys fills heldKeys from the jobs between the queue's cursor and the start of the page.
func (lp *logPage) readEarlierKeys(ctx context.Context, cursor string) error {
	start, err := cursors.Decode(lp.pq.at.cursor)
	if err != nil {
		return coord.PageTokenError(lp.pq.at.encode())
	}
	if !lp.ordered || !lp.pq.want.Overlaps(rq.ClassDue) {
		return nil
	}
	for fetches, atEnd := 0, false; !atEnd; fetches++ {
		if at, err := cursors.Decode(cursor); err != nil || at.Reached(start) {
			return err
		}
		if lp.missesKeys = fetches == maxPeekFetches; lp.missesKeys {
			return nil
		}
		cursor, atEnd, err = lp.fetch(ctx, cursor, func(job *unreadJob) error {
			if job.class.Overlaps(rq.ClassDue) && len(job.view.Key) > 0 && job.IsBefore(&start) {
				lp.heldKeys[job.keyHash] = true
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// fetch calls visit with the next records, and returns the cursor after those for which it has succeeded.
func (lp *logPage) fetch(ctx context.Context, cursor string, visit func(*unreadJob) error) (next string, atEnd bool, _ error) {
	q := lp.pk.q
	d, err := q.b.Fetch(ctx, logreader.FetchRequest{
		Topic: q.topic, Start: logreader.Start{Kind: logreader.StartCursor, Cursor: cursor}, MaxBytes: readBytes,
		Filter: logreader.Filter{OmitRedriven: true}, Unmetered: true,
	})
	if err != nil {
		return "", false, readFailure(err)
	}
	defer d.Release()
	if len(d.Slices) == 0 {
		return d.Cursor, d.AtEnd, nil
	}
	start, err := cursors.Decode(d.Start)
	if err != nil {
		return "", false, err
	}
	var r batch.Reader
	var visited cursors.Tracker
	visited.Jump(d.Start)
	err = d.Each(&r, func(v *batch.View, entry int) error {
		h := r.Header()
		job := lp.classify(keyindex.Place{Range: start.Entries[entry].Place.Range, Offset: v.Offset}, h, v)
		if err := visit(&job); err != nil {
			return err
		}
		visited.Move(entry, cursors.Step{Epoch: h.Epoch, Next: v.Offset + 1, Hidden: h.Hidden(v.Offset + 1)})
		return nil
	})
	if err != nil {
		return visited.Token(), false, err
	}
	return d.Cursor, d.AtEnd, nil
}

// classify returns the state of a fetched record, as far as the queue's memory shows it.
func (lp *logPage) classify(p keyindex.Place, h *batch.Header, v *batch.View) unreadJob {
	q := lp.pk.q
	job := unreadJob{LogRecord: q.logRecord(p, h, v), view: v, keyHash: hashOf(v.Key, p)}
	q.mu.Lock()
	defer q.mu.Unlock()
	job.class, job.check = q.state.ClassOfUnread(&job.LogRecord, job.keyHash, v.NotBefore, lp.now)
	return job
}

// add appends a job to the page if it has the wanted state. It returns errPageFull if the job belongs on the next page.
func (lp *logPage) add(ctx context.Context, job *unreadJob) error {
	chained := lp.ordered && len(job.view.Key) > 0 && job.class.Overlaps(rq.ClassDue) && lp.pq.want.Overlaps(rq.ClassDue)
	if chained {
		if err := lp.checkKey(ctx, job); err != nil {
			return err
		}
	} else if job.class == rq.ClassDue { // nothing blocks a job without a key
		job.class = rq.ClassReady
	}
	if !job.class.Overlaps(lp.pq.want) {
		return nil
	}
	if len(lp.out.Records) == lp.pq.limit || lp.size >= statestore.PageBytes/2 {
		return errPageFull
	}
	p := &quirev1.PeekedRecord{Record: &quirev1.QueueRecord{}, Unread: true, MayBeBlocked: chained && lp.missesKeys && job.class == rq.ClassReady}
	fillRecord(p.Record, job.view, bytes.Clone)
	if p.Record.Id = lp.pk.q.recordID(job.Place, p.Record); job.class == rq.ClassDelayed {
		p.UntilUs = int64(job.view.NotBefore)
	}
	lp.out.Records, lp.size = append(lp.out.Records, p), lp.size+p.SizeVT()
	return nil
}

// checkKey decides whether a due job of an ordered queue is ready or blocked, and notes that it holds its key.
func (lp *logPage) checkKey(ctx context.Context, job *unreadJob) error {
	held := job.class == rq.ClassBlocked || lp.heldKeys[job.keyHash]
	if !held && job.check != nil {
		err := lp.pk.runs.withManifest(ctx, func(m schedule.Manifest, src schedule.Source) error {
			held = job.check.IsHeld(m, src)
			return nil
		})
		if err != nil {
			return err
		}
	}
	if lp.heldKeys[job.keyHash], job.class = true, rq.ClassReady; held {
		job.class = rq.ClassBlocked
	}
	return nil
}
