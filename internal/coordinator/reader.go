package coordinator

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/reading/keytable"
	rq "github.com/quirelog/quire/internal/reading/queue"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/status"
)

const (
	// fewAhead and mostAhead bound how many records a queue has ready before they are claimed: about
	// twice as many as were claimed in a second.
	fewAhead  = 16
	mostAhead = 1000
	// orderedAhead bounds that for each record of a claim if the queue keeps the order of keys: each write of its
	// state has the keys of all records that were read.
	orderedAhead = 100
	// readBytes is how much is read at a time, and wantedBytes how much more of it for each record that
	// somebody waits for, up to what fits into an answer.
	readBytes   = 1 << 20
	wantedBytes = 64 << 10
)

// reader is what a queue knows of who reads its topic: one goroutine at a time, as long as few
// records are ready and somebody waits for them. The queue's lock is that of its fields.
type reader struct {
	running bool
	// wanted is until when somebody waits for records, and most how many at a time.
	wanted time.Time
	most   int
	// ahead is how many records are to be ready, and claimed how many were since that was looked at.
	ahead, claimed int
	// lastClaim is how many records the last claim has asked for.
	lastClaim int
	// rests: what was read ahead is given back.
	rests bool
	// more: the last look has not come to the end. vain is how many looks have found nothing to claim.
	more bool
	vain int
	// A look is one reading of what there is. begun counts them; done is the last one that
	// has ended, needed the last one that somebody has asked for.
	begun, done, needed uint64
	// claims numbers the claims as they arrive. atEndSince is the last claim that had arrived before the reader
	// last saw the end of the topic.
	claims, atEndSince uint64
	// reserved is how many records the look under way may bring.
	reserved int
	// wake ends the wait for more, if that goes on.
	wake context.CancelFunc
	err  error
}

// note says that somebody has claimed n records of at most so many.
func (r *reader) note(n, most int) {
	r.claimed += n
	r.ahead = min(max(r.ahead, most), mostAhead)
	r.rests, r.lastClaim = false, most
}

// awaited says whether somebody waits for what is read next.
func (r *reader) awaited() bool { return r.done < r.needed || time.Until(r.wanted) > 0 }

// short says whether more records are to be read. The caller has the lock.
func (q *queue) short() bool {
	ready := q.state.Ready()
	switch {
	case q.state.Room() == 0:
		return false
	case q.stock.full() || q.reader.rests:
		return ready == 0 && q.reader.awaited()
	case q.state.Ordered: // records that wait for their key are ready soon
		few := ready < max(q.reader.lastClaim, 1) || q.state.Open()-q.state.Leased() < q.ahead()
		return few || q.state.Hungry() || q.state.OthersDue(q.ahead())
	}
	return ready < q.ahead()
}

// ahead is how many records are to be read before they are claimed. The caller has the lock.
func (q *queue) ahead() int {
	if q.state.Ordered {
		return min(q.reader.ahead, orderedAhead*max(q.reader.lastClaim, 1))
	}
	return q.reader.ahead
}

// readAhead has records read before they are claimed. The caller has the lock.
func (q *queue) readAhead() {
	if !q.reader.running && q.short() {
		q.reader.running = true
		q.c.tasks.Go(q.read)
	}
}

// feed has keys read on that lag, if few of their records are left. The caller has the lock.
func (q *queue) feed() {
	if !q.state.Hungry() {
		return
	}
	if q.reader.wake != nil {
		q.reader.wake()
	}
	q.readAhead()
}

// lookFor has the topic looked at once more from now on for some records, and names that look. The
// reader waits for them until a time if there are none. If it waits already, it hears of new records, and
// no look is needed before that time: the name is 0. The caller has the lock.
func (q *queue) lookFor(until time.Time, n int) uint64 {
	r := &q.reader
	if until.After(r.wanted) {
		r.wanted = until
	}
	if r.wake != nil && time.Until(until) > 0 {
		return 0
	}
	r.needed, r.most, r.rests = r.begun+1, max(r.most, n), false
	if r.wake != nil {
		r.wake()
	}
	q.readAhead()
	return r.needed
}

// looked says whether a look has ended, or will not begin.
func (q *queue) looked(look uint64) bool { return q.reader.done >= look || !q.reader.running }

// read takes records in until enough are ready.
func (q *queue) read() {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := &q.reader
	defer func() {
		r.running, r.most = false, 0
		q.tell()
	}()
	if r.claimed > r.ahead {
		r.ahead = min(2*r.ahead, mostAhead)
	}
	r.vain = 0
	for r.err = nil; q.ended == nil && q.short(); {
		wait := time.Duration(0)
		if r.done >= r.needed && q.state.Ready() == 0 && !r.more && !q.state.Hungry() {
			if wait = min(time.Until(r.wanted), farPoll); wait <= 0 {
				return
			}
		}
		more, err := q.look(wait)
		switch r.err = err; {
		case err != nil && (lasting(err) || !r.awaited()):
			return
		case err != nil:
			q.tell()
			q.mu.Unlock()
			_ = q.c.await(q.c.ctx, nil, lookEvery)
			q.mu.Lock()
		case !more && q.state.Ready() > 0:
			return
		}
		q.tell()
	}
}

// lasting says whether another look would end in the same way.
func lasting(err error) bool {
	return err != nil && !status.Lookup(status.CodeOf(err)).Retryable
}

// soonUnused is how long a queue keeps what it has read ahead if others need the memory.
const soonUnused = time.Second

// maintainReader has as many records read ahead as are claimed, and gives them back if none are. The
// caller has the lock.
func (q *queue) maintainReader() {
	r := &q.reader
	r.ahead = min(max(r.ahead/2, 2*r.claimed, fewAhead), mostAhead)
	r.claimed = 0
	after := q.c.cfg.RestAfter
	if q.stock.full() {
		after = min(after, soonUnused)
	}
	if r.rests || r.running || r.awaited() || time.Since(q.used) < after {
		return
	}
	if err := q.giveBack(); err != nil {
		q.c.log.Error("a queue keeps what it has read ahead", "topic", q.topic, "queue", q.name, "err", err)
	}
}

// giveBack lets go of what was read ahead, until somebody claims something. The caller has the lock, and
// nobody reads.
func (q *queue) giveBack() error {
	q.stock.drop()
	q.reader.rests, q.reader.more = true, true
	return q.state.GiveBack(q.now())
}

// look reads what there is, or waits for something, and says whether there was any. The caller
// has the lock, which is free meanwhile.
func (q *queue) look(wait time.Duration) (more bool, err error) {
	r := &q.reader
	at, lagging, ok := q.state.ReadFrom(q.state.Ready() == 0 && r.awaited() || q.state.OthersDue(q.ahead()))
	if !ok {
		r.more = false
		return false, nil
	}
	ctx, cancel := context.WithCancel(q.c.ctx)
	defer cancel()
	if wait > 0 {
		r.wake = cancel
	} else {
		r.begun++
	}
	request := stream.FetchRequest{
		Topic: q.topic, Start: stream.Start{Kind: stream.StartCursor, Cursor: at.Encode()}, Wait: wait,
	}
	request.MaxRecords, request.MaxBytes = q.helping()
	if wait > 0 { // what falls due meanwhile needs room as well
		request.MaxRecords = min(request.MaxRecords, (q.state.Room()+1)/2)
	}
	r.reserved = request.MaxRecords
	claims := r.claims
	q.mu.Unlock()
	d, err := q.c.b.Fetch(ctx, request)
	q.mu.Lock()
	r.wake, r.reserved = nil, 0
	if err == nil {
		defer d.Release()
		err = q.ended
	}
	if err != nil {
		if wait == 0 {
			r.done = r.begun
		}
		if ctx.Err() != nil && q.c.ctx.Err() == nil {
			err = nil // somebody wants another look
		}
		return false, err
	}
	r.more = !d.AtEnd || lagging
	if wait > 0 {
		claims = r.claims // a long poll reads when it returns
	}
	if d.AtEnd || d.Cursor == request.Start.Cursor {
		r.atEndSince = claims
	}
	if q.state.IsCut() && d.Cursor != request.Start.Cursor {
		q.unsaved = true // a part that only passes the records of others must not hold them in the log
	}
	err = q.take(&d, at)
	if wait == 0 && (err != nil || q.state.Ready() > 0 || d.AtEnd && !lagging && !q.state.Hungry()) {
		r.done = r.begun // otherwise the look goes on: there may be something to claim behind all this
	}
	return len(d.Slices) > 0 || d.Gap != nil, err
}

// helping is how much to read at a time. The caller has the lock.
func (q *queue) helping() (records, bytes int) {
	r := &q.reader
	wanted := max(r.most, 1)
	records, bytes = max(2*q.ahead(), wanted), max(readBytes, wanted*wantedBytes)
	if q.stock.full() { // only what is claimed, and more if there was nothing to claim
		records, bytes = wanted<<min(r.vain, 11), wanted*wantedBytes
	}
	return min(records, 2*mostAhead, q.state.Room()), min(bytes, claimBytes)
}

// take takes in what was read from a cursor on. The caller has the lock.
func (q *queue) take(d *stream.Delivery, from lineage.Cursor) error {
	next, err := lineage.Decode(d.Cursor)
	if err != nil {
		return err
	}
	if q.state.MaxLine = 0; q.c.b.Level() >= 2 { // older nodes read no cursor whose keys lag
		q.state.MaxLine = q.c.cfg.MaxLine
	}
	if len(d.Slices) == 0 {
		q.state.Take(q.now(), rq.Reading{Start: from, Next: next, AtEnd: d.AtEnd, Lost: q.passed(d.Gap)})
		return nil
	}
	start, err := lineage.Decode(d.Start)
	if err != nil {
		return err
	}
	day := q.c.b.Now()
	var read []rq.Taken
	var r batch.Reader
	for i := range d.Slices {
		s := &d.Slices[i]
		if err := r.Reset(s.Batch); err != nil {
			return err
		}
		r.Skip(s.Skip)
		for range s.Take {
			if !r.Next() {
				return r.Err()
			}
			v := r.Record()
			t := rq.Taken{
				Place: keytable.Place{Range: start.Entries[s.Entry].Place.Range, Offset: v.Offset},
				Epoch: r.Header().Epoch, Hidden: r.Header().Hidden(v.Offset),
			}
			t.Key = q.keyHash(v.Key, t.Place)
			q.delay(&t, v.NotBefore, day)
			read = append(read, t)
			if !q.stock.full() || q.state.Claimable(&t) {
				q.stock.put(t.Place, r.Header(), v)
			}
		}
	}
	lost, ready := q.passed(d.Gap), q.state.Ready()
	q.state.Take(q.now(), rq.Reading{Records: read, Start: start, From: d.Start, Next: next, AtEnd: d.AtEnd, Lost: lost})
	for i := range read {
		if !q.state.Has(read[i].Place) { // its key lags, and it is read again
			q.stock.take(read[i].Place)
		}
	}
	if q.reader.vain++; q.state.Ready() > ready {
		q.reader.vain = 0
	}
	q.park()
	return nil
}

// passed counts what is missing before the records that were read, and says how many those are. The
// caller has the lock.
func (q *queue) passed(gap *stream.Gap) uint64 {
	if gap == nil {
		return 0
	}
	q.state.Pin() // it is counted once
	lost := q.state.Lost(gap.Records, gap.Known)
	q.missed(lost)
	return lost
}

// keyHash tells the keys of an ordered queue apart.
func (q *queue) keyHash(key []byte, p keytable.Place) uint64 {
	if !q.state.Ordered {
		return 0
	}
	return hashOf(key, p)
}

// hashOf is the hash of a record's key. A record without one is by itself.
func hashOf(key []byte, p keytable.Place) uint64 {
	if len(key) == 0 {
		return xxh3.Hash(binary.LittleEndian.AppendUint64(binary.AppendUvarint(nil, uint64(p.Range)), uint64(p.Offset)))
	}
	return xxh3.Hash(key)
}
