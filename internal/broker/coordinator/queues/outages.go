package queues

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

const (
	// payloadTimeout is how long a caller waits for payloads. The read then continues in the background.
	payloadTimeout = time.Second
	// The pause between two probes of a source doubles from minProbeInterval to maxProbeInterval.
	minProbeInterval = time.Second
	maxProbeInterval = 4 * time.Second
	// damagedProbeInterval is how often the records whose reads have failed permanently are tried again.
	damagedProbeInterval = 30 * time.Second
)

// outages keeps records that cannot be read from delaying those that can.
//
// A read that fails or takes longer than payloadTimeout starts an outage of its source, and further reads of that source fail
// at once. Callers set their records aside with postpone. One goroutine for each outage probes the source, and resumes the
// records when it responds. A record that is corrupt says nothing about its neighbours, and is probed on its own.
type outages struct {
	q *instance
	// readFully is payloads.read.
	readFully func(ctx context.Context, places []keyindex.Place, most int) ([]*quirev1.QueueRecord, error)

	// The fields below are guarded by q.mu.
	current []*outage
	damaged outage
}

// source is the storage that an open record is read from: the log's, or the stores with the queue's own copies.
type source struct {
	logreader.Source
	copied bool
}

// outage is a source that cannot be read, with the records that wait for it.
type outage struct {
	source  source
	err     error
	waiting []postponed
}

// postponed is a record that has been set aside. resume is called with q.mu held when it should be read again.
type postponed struct {
	place  keyindex.Place
	resume func(keyindex.Place)
}

// unreadableError means that the first of the requested records cannot be read now.
type unreadableError struct{ error }

func (e unreadableError) Unwrap() error { return e.error }

func isUnreadable(err error) bool { return errors.As(err, new(unreadableError)) }

func isDamage(err error) bool {
	code := status.CodeOf(err)
	return code == status.DataCorrupt || code == status.DataNewer
}

// sourceOf returns the source of the open record at p. The caller must hold q.mu.
func (o *outages) sourceOf(p keyindex.Place) source {
	if o.q.state.HasCopy(p) {
		return source{copied: true}
	}
	return source{Source: o.q.b.SourceOf(o.q.topic, p)}
}

// find returns the outage of a source, or nil. The caller must hold q.mu.
func (o *outages) find(src source) *outage {
	if i := slices.IndexFunc(o.current, func(out *outage) bool { return out.source == src }); i >= 0 {
		return o.current[i]
	}
	return nil
}

// countAffected returns how many of the first places have no record in known, and are in a source that cannot be read.
func (o *outages) countAffected(places []keyindex.Place, known []*quirev1.QueueRecord) (n int) {
	o.q.mu.Lock()
	defer o.q.mu.Unlock()
	for n < len(places) && known[n] == nil && o.find(o.sourceOf(places[n])) != nil {
		n++
	}
	return n
}

// read is like payloads.read, but does not wait long for any source. If the first record cannot be read now, the error
// satisfies isUnreadable.
func (o *outages) read(ctx context.Context, places []keyindex.Place, most int) (out []*quirev1.QueueRecord, _ error) {
	o.q.mu.Lock()
	defer o.q.mu.Unlock()
	for len(places) > 0 && (len(out) == 0 || most > 0) {
		src, n := o.sourceOf(places[0]), 1
		for n < len(places) && o.sourceOf(places[n]) == src {
			n++
		}
		records, err := o.readSource(ctx, src, places[:n], most)
		if err != nil && len(out) == 0 {
			return nil, err
		}
		if out, places = append(out, records...), places[n:]; len(records) < n {
			break
		}
		for _, r := range records {
			most -= r.SizeVT()
		}
	}
	return out, nil
}

// sourceRead is one read of a source. Its fields are guarded by q.mu.
type sourceRead struct {
	source   source
	places   []keyindex.Place
	records  []*quirev1.QueueRecord
	err      error
	finished bool
	// outage is set if the read has started one. Its goroutine then probes the source.
	outage *outage
}

// readSource reads records of one source. The caller must hold q.mu, which is released during the wait.
func (o *outages) readSource(ctx context.Context, src source, places []keyindex.Place, most int) (_ []*quirev1.QueueRecord, err error) {
	q := o.q
	if out := o.find(src); out != nil {
		return nil, unreadableError{out.err}
	}
	r, done := &sourceRead{source: src, places: slices.Clone(places)}, make(chan struct{})
	q.env.Go(func() {
		records, err := o.readFully(q.env.Ctx, r.places, most)
		q.mu.Lock()
		defer q.mu.Unlock()
		close(done)
		o.finish(r, records, err)
	})
	q.unlocked(func() { err = q.env.Await(ctx, done, payloadTimeout) })
	switch {
	case r.finished:
		return r.records, r.err
	case err != nil:
		return nil, err
	}
	if err = status.New(status.Unavailable, "no replica has responded within %v", payloadTimeout); src.Bucket {
		err = status.NewReason(status.ReasonBucketUnavailable, "the bucket has not responded within %v", payloadTimeout)
	}
	if o.begin(r, err); r.outage != nil {
		q.dispatcher.AwaitSlowRead(q.now())
	}
	return nil, unreadableError{err}
}

// begin starts an outage of r's source, unless there is one. The caller must hold q.mu.
func (o *outages) begin(r *sourceRead, err error) {
	if o.find(r.source) == nil {
		r.outage = &outage{source: r.source, err: err}
		o.current = append(o.current, r.outage)
	}
}

// finish records the result of r, and returns when any outage that r has started is over. The caller must hold q.mu, which
// is released meanwhile.
func (o *outages) finish(r *sourceRead, records []*quirev1.QueueRecord, err error) {
	q := o.q
	if r.outage != nil {
		q.dispatcher.EndSlowRead()
	}
	r.records, r.err, r.finished = records, err, true
	failed := err != nil && status.CodeOf(err) != status.TopicNotFound && !o.stopped()
	if failed {
		if r.err = (unreadableError{err}); !isDamage(err) {
			o.begin(r, err)
		}
	}
	if r.outage == nil {
		return
	}
	last := r.places[0]
	if failed && !isDamage(err) {
		q.env.Log.Warn("cannot read jobs, which are postponed", "topic", q.topic, "queue", q.name, "err", err)
		r.outage.err = err
		last, err = o.probe(r.outage)
	} else {
		o.keep(r.outage, r.places, records)
	}
	o.current = slices.DeleteFunc(o.current, func(out *outage) bool { return out == r.outage })
	for _, w := range r.outage.waiting {
		if w.place == last && isDamage(err) {
			o.postpone(w.place, err, w.resume)
		} else {
			o.resume(w)
		}
	}
	q.notify()
}

func (o *outages) stopped() bool { return o.q.own.Err() != nil || o.q.env.Ctx.Err() != nil }

func (o *outages) resume(w postponed) {
	if o.q.state.Has(w.place) && !o.stopped() {
		w.resume(w.place)
	}
}

// keep buffers the payloads of the records that wait for an outage, so that a source that is always slow still makes
// progress. The caller must hold q.mu.
func (o *outages) keep(out *outage, places []keyindex.Place, records []*quirev1.QueueRecord) {
	q, waits := o.q, map[keyindex.Place]bool{}
	for _, w := range out.waiting {
		waits[w.place] = q.state.Has(w.place)
	}
	for i, r := range records {
		if r != nil && waits[places[i]] && (i == 0 || q.svc.ahead.admits(r.SizeVT())) {
			q.prefetch.adopt(places[i], r)
		}
	}
}

// probe returns when the source of an outage responds, or no record waits for it. If the response is that a record is
// damaged, it returns that record and the error. The caller must hold q.mu, which is released meanwhile.
func (o *outages) probe(out *outage) (keyindex.Place, error) {
	policy := backoff.Policy{Min: minProbeInterval, Max: maxProbeInterval}
	for pause := policy.Min; o.pause(out, pause); pause = policy.Next(pause) {
		first := out.waiting[0]
		err := o.try(out, first.place)
		if err == nil || isDamage(err) {
			return first.place, err
		}
		out.err, out.waiting = err, append(out.waiting[1:], first)
	}
	return keyindex.Place{}, nil
}

// probeDamaged resumes each damaged record once it has been repaired or removed from the log.
func (o *outages) probeDamaged() {
	out := &o.damaged
	o.q.mu.Lock()
	defer o.q.mu.Unlock()
	for o.pause(out, damagedProbeInterval) {
		for n := len(out.waiting); n > 0 && !o.stopped(); n-- {
			first := out.waiting[0]
			err := o.try(out, first.place)
			if out.waiting = out.waiting[1:]; isDamage(err) {
				out.waiting = append(out.waiting, first)
				continue
			}
			o.resume(first)
			o.q.notify()
		}
	}
	out.err = nil
}

// pause waits without q.mu, and reports whether any record still waits for the outage.
func (o *outages) pause(out *outage, d time.Duration) bool {
	q := o.q
	q.unlocked(func() { _ = q.env.Await(q.env.Ctx, nil, d) })
	out.waiting = slices.DeleteFunc(out.waiting, func(w postponed) bool { return !q.state.Has(w.place) })
	return len(out.waiting) > 0 && !o.stopped()
}

// try reads one waiting record without q.mu.
func (o *outages) try(out *outage, p keyindex.Place) (err error) {
	places := []keyindex.Place{p}
	var records []*quirev1.QueueRecord
	if o.q.unlocked(func() { records, err = o.readFully(o.q.env.Ctx, places, 0) }); err == nil {
		o.keep(out, places, records)
	}
	return err
}

// postpone makes the record at p wait, if it is known to be unreadable, and reports whether it is. cause is the error of a
// read of that record, or nil if it was not tried. The caller must hold q.mu.
func (o *outages) postpone(p keyindex.Place, cause error, resume func(keyindex.Place)) bool {
	q, out := o.q, o.find(o.sourceOf(p))
	if isDamage(cause) {
		if out = &o.damaged; out.err == nil {
			q.env.Log.Error("cannot deliver unreadable record", "topic", q.topic, "queue", q.name, "record", p, "err", cause)
			q.env.Go(o.probeDamaged)
		}
		out.err = cause
	}
	if out != nil {
		out.waiting = append(out.waiting, postponed{p, resume})
	}
	return out != nil
}

// describe reports the records that have been set aside. The caller must hold q.mu.
func (o *outages) describe(h *quirev1.QueueHolds) {
	for _, out := range append(slices.Clip(o.current), &o.damaged) {
		for _, w := range out.waiting {
			if !o.q.state.Has(w.place) {
				continue
			}
			if h.Unreadable++; h.UnreadableError == "" {
				h.UnreadableError, h.InBucket = coord.MessageOf(out.err), out.source.Bucket
			}
		}
	}
}
