package queue

import (
	"time"

	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/status"
)

const (
	// minReadAhead and MaxReadAhead limit the number of records that a queue keeps ready. The target is about twice the
	// number claimed per second.
	minReadAhead = 16
	MaxReadAhead = 1000
	// orderedReadAheadFactor limits an ordered queue's read-ahead to this multiple of the claim size, because every
	// write of its state includes the key hashes of all open records.
	orderedReadAheadFactor = 100
)

// ReadAhead decides when a queue reads its topic, and how much. The driver has at most one reader, which runs only while
// too few records are ready. After Start has returned true, or Dispatcher.Next has returned Read, the reader calls:
//
//	Begin
//	while NextFetch: StartFetch, read the log, State.Ingest, FinishFetch, Continue
//	Stop
//
// A search is a series of fetches that do not wait. It ends with a claimable record, the end of the topic or an error. Only
// when no search is requested does the reader long-poll.
type ReadAhead struct {
	state *State
	phase readerPhase
	// err is the result of the last fetch.
	err error

	// target is the number of records to keep ready. claimed counts the records that were claimed since the last Adapt,
	// and lastClaim is the number that the last claim asked for.
	target, claimed, lastClaim int
	// resting suspends reading ahead until the next claim.
	resting bool
	// waitUntil is the latest deadline of the waiting claims, and maxWanted is the most that one of them wants.
	waitUntil time.Duration
	maxWanted int

	// Searches are numbered. These are the last that was started, that has ended, and that a claim has requested.
	started, ended, requested uint64
	// Claims are numbered too. claims is the latest, and claimsAtEnd was the latest when the reader last saw the end of
	// the topic.
	claims, claimsAtEnd uint64
	// more is true if the last fetch did not reach the end of the topic. emptyReads counts the consecutive fetches whose
	// records included no ready one.
	more       bool
	emptyReads int

	// reserved is the number of records that the fetch in flight may return, and fetchDue is when it should.
	reserved int
	fetchDue time.Duration
}

type readerPhase uint8

const (
	readerStopped  readerPhase = iota
	readerRunning              // between two fetches
	readerFetching             // in a fetch that does not wait for new records
	readerPolling              // in a long poll at the end of the topic
)

// Running reports whether the reader has been started and has not stopped.
func (r *ReadAhead) Running() bool { return r.phase != readerStopped }

// Polling reports whether the reader is in a long poll.
func (r *ReadAhead) Polling() bool { return r.phase == readerPolling }

// InFlight returns the number of the fetch in flight, or 0 if there is none or it is a long poll.
func (r *ReadAhead) InFlight() uint64 {
	if r.phase != readerFetching {
		return 0
	}
	return r.started
}

// Resting reports whether the queue has released its read-ahead and has had no claim since.
func (r *ReadAhead) Resting() bool { return r.resting }

// hasWaiters reports whether a claim is waiting for the next fetch.
func (r *ReadAhead) hasWaiters(now time.Duration) bool {
	return r.ended < r.requested || now < r.waitUntil
}

// MayRest reports whether no claim depends on the reader. A search that was requested but never started does not count: its
// claim has found records in another way.
func (r *ReadAhead) MayRest(now time.Duration) bool { return !r.Running() && now >= r.waitUntil }

func (r *ReadAhead) numberClaim() uint64 {
	r.claims++
	return r.claims
}

// sawEndSince reports whether the reader has been at the end of the topic since the claim with that number arrived.
func (r *ReadAhead) sawEndSince(claim uint64) bool { return r.claimsAtEnd >= claim || r.Polling() }

// expect prepares for claims of n records.
func (r *ReadAhead) expect(n int) {
	r.target, r.lastClaim, r.resting = min(max(r.target, n), MaxReadAhead), n, false
}

// waitFor keeps the reader polling until at least the given time.
func (r *ReadAhead) waitFor(deadline time.Duration) { r.waitUntil = max(r.waitUntil, deadline) }

// RequestSearch asks for a new search on behalf of a claim of n records, and returns its number.
func (r *ReadAhead) RequestSearch(n int) uint64 {
	r.requested, r.maxWanted, r.resting = r.started+1, max(r.maxWanted, n), false
	return r.requested
}

func (r *ReadAhead) searchEnded(search uint64) bool { return r.ended >= search || !r.Running() }

// failure returns the error of the last fetch. A fetch that hangs counts as failed, so that a claim does not mistake it
// for an empty queue.
func (r *ReadAhead) failure(now time.Duration) error {
	inFlight := r.phase == readerFetching || r.phase == readerPolling
	if late := now - r.fetchDue; r.err == nil && inFlight && late > maxSearchOvertime/2 {
		return status.New(status.Unavailable, "a read has got no response for %v", late.Round(time.Second))
	}
	return r.err
}

// isPermanent reports whether err is an error that a retry cannot fix.
func isPermanent(err error) bool { return err != nil && !status.Lookup(status.CodeOf(err)).Retryable }

// wanted returns the number of records to read ahead.
func (r *ReadAhead) wanted() int {
	if r.state.Ordered {
		return min(r.target, orderedReadAheadFactor*max(r.lastClaim, 1))
	}
	return r.target
}

func (r *ReadAhead) needsRead(in Conditions) bool {
	s := r.state
	// Records that wait for a check will probably be ready. Recalled ones are left out, so that due jobs and new ones take turns.
	fresh := s.Ready() + len(s.Schedule.unchecked) - s.Schedule.untried
	switch {
	case s.FreeSlots() == 0:
		return false
	case in.BufferFull || r.resting:
		return s.Ready() == 0 && r.hasWaiters(in.Now)
	case s.Ordered:
		// Records that wait behind another record with the same key count as read ahead too.
		few := fresh < max(r.lastClaim, 1) || s.Open()-s.Leased() < r.wanted()
		return few || s.NeedsRefill() || s.OthersDue(r.wanted())
	}
	return fresh < r.wanted()
}

// Start reports whether the driver must start its reader, because none is running and more records are needed.
func (r *ReadAhead) Start(in Conditions) bool { return !r.Running() && r.needsRead(in) && r.Acquire() }

// Acquire takes the reader's place for fetches that no claim has asked for, unless the reader is running. The caller must
// then call Release.
func (r *ReadAhead) Acquire() bool {
	if r.Running() {
		return false
	}
	r.phase = readerRunning
	return true
}

// Release undoes Acquire. The caller must then call Start, for the claims that have arrived meanwhile.
func (r *ReadAhead) Release() { r.phase = readerStopped }

// Begin prepares a run of the reader.
func (r *ReadAhead) Begin() {
	if r.claimed > r.target {
		r.target = min(2*r.target, MaxReadAhead)
	}
	r.emptyReads, r.err = 0, nil
}

// Stop ends a run of the reader.
func (r *ReadAhead) Stop() { r.phase, r.maxWanted = readerStopped, 0 }

// NextFetch reports whether the reader must fetch again, and for how long that fetch may wait for new records.
func (r *ReadAhead) NextFetch(in Conditions) (wait time.Duration, ok bool) {
	if !r.needsRead(in) {
		return 0, false
	}
	if r.ended < r.requested || r.state.Ready() > 0 || r.more || r.state.NeedsRefill() {
		return 0, true
	}
	return r.waitUntil - in.Now, in.Now < r.waitUntil
}

// Fetch describes one read of the log.
type Fetch struct {
	From cursors.Cursor
	// Wait is positive for a long poll.
	Wait       time.Duration
	MaxRecords int
	// Wanted is the number of records that a waiting claim wants, and at least 1.
	Wanted int

	// lagging is true if the fetch covers only keys whose backlog was left in the log.
	lagging bool
	// claims is the number of the latest claim when the fetch started.
	claims uint64
}

// StartFetch returns the fetch that the reader must make, or false if there is nothing to read now. The reader must pass
// the outcome to FinishFetch.
func (r *ReadAhead) StartFetch(in Conditions, wait time.Duration) (f Fetch, ok bool) {
	s := r.state
	f = Fetch{Wait: wait, Wanted: max(r.maxWanted, 1), claims: r.claims}
	if f.From, f.lagging, ok = s.ReadFrom(s.Ready() == 0 && r.hasWaiters(in.Now) || s.OthersDue(r.wanted())); !ok {
		r.more = false
		return Fetch{}, false
	}
	records := max(2*r.wanted(), f.Wanted)
	if in.BufferFull {
		// Fetch only what claims need, and double that after each fetch that yields nothing to deliver.
		records = f.Wanted << min(r.emptyReads, 11)
	}
	f.MaxRecords = min(records, 2*MaxReadAhead, s.FreeSlots())
	if wait > 0 {
		// Leave space for scheduled records that become due during the poll.
		r.phase, f.MaxRecords = readerPolling, min(f.MaxRecords, (s.FreeSlots()+1)/2)
	} else {
		r.phase = readerFetching
		r.started++
	}
	r.reserved, r.fetchDue = f.MaxRecords, in.Now+wait
	return f, true
}

// FetchOutcome is the result of a fetch. The zero value stands for one that has failed or was interrupted.
type FetchOutcome struct {
	// Responded is true if the log has responded. AtEnd is true if the fetch reached the end of the topic, and Advanced
	// if it moved the cursor.
	Responded, AtEnd, Advanced bool
	// Malformed is true if the response could not be ingested.
	Malformed bool
	// Records is true if records were ingested, and NewlyReady if one of them can be claimed.
	Records, NewlyReady bool
}

// FinishFetch records the outcome of f, after its records have been ingested.
func (r *ReadAhead) FinishFetch(f Fetch, o FetchOutcome) {
	r.phase, r.reserved = readerRunning, 0
	exhausted := o.AtEnd && !f.lagging
	if f.Wait == 0 && (!o.Responded || o.Malformed || r.state.Ready() > 0 || exhausted && !r.state.NeedsRefill()) {
		r.ended = r.started
	}
	if !o.Responded {
		return
	}
	if r.more = !exhausted; f.Wait > 0 {
		f.claims = r.claims // a long poll also covers the claims that arrived while it waited
	}
	if o.AtEnd || !o.Advanced {
		r.claimsAtEnd = f.claims
	}
	switch {
	case o.NewlyReady:
		r.emptyReads = 0
	case o.Records:
		r.emptyReads++
	}
}

// Continue reports whether the reader should fetch again. It takes the last fetch's result and error.
// After an error it must pause first.
func (r *ReadAhead) Continue(now time.Duration, found bool, err error) bool {
	if r.err = err; err != nil {
		return !isPermanent(err) && r.hasWaiters(now)
	}
	return found || r.state.Ready() == 0
}

// Adapt fits the read-ahead to the rate of claims. It must be called about once per second.
func (r *ReadAhead) Adapt() {
	r.target, r.claimed = min(max(r.target/2, 2*r.claimed, minReadAhead), MaxReadAhead), 0
}

// Rest gives back the records that were read ahead, and stops reading until the next claim. The reader must not be
// running.
func (r *ReadAhead) Rest(now time.Duration) error {
	r.resting, r.more = true, true
	return r.state.ReleaseReadAhead(now)
}
