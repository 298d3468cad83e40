// Package queue implements a work queue on top of a log. Each record is leased to one consumer at a time until
// it is settled, that is, acknowledged or dead-lettered.
//
// A queue's state is a cursor plus the open records: those before the cursor that are not yet settled. The
// backlog after the cursor costs no memory, and a record that is never acknowledged does not block other
// records (except later records of its key in an ordered queue).
//
// # Leases
//
// The caller reads the log and passes the records to Ingest. Claim moves ready records to the leased phase,
// increments their attempt counts and sets a deadline. A lease ends in one of five ways:
//
//   - Ack removes the record.
//   - Nack, or expiry of the deadline, makes the record ready again after
//     any delay or backoff. After the last attempt it becomes dying instead.
//   - Reject makes the record dying at once.
//   - Release makes the record ready and does not count the attempt. Snooze does so after a delay.
//   - Cancel removes the record, at the request of another client. Its lease becomes an orphan.
//
// Records whose leases keep expiring together are tried one at a time; see suspects. Limits restricts the number and the
// rate of leases.
//
// A record keeps the errors of its last attempts; see JobError.
//
// A dying record stays open until the caller has stored its dead letter and calls MarkDeadLettered. A lease is
// identified by the record's location and attempt number, so a late ack from an expired lease cannot affect the
// next one.
//
// Store persists the open records and their attempt counts, but not the leases. A claim therefore needs no
// write. The price is that after a crash the next coordinator redelivers all leased records at once. A planned
// change of coordinator keeps the leases by using HandOver.
//
// In an ordered queue, the open records of each key form a chain, and only its head can be claimed. An acked
// head unblocks its successor only once the ack is durable. Otherwise a crash could redeliver the head after
// its successor.
//
// # Waiting jobs
//
// A job that waits long, or among many others, leaves the open records until it is due. That is so for a producer's delay
// and for a retry alike, and in an ordered queue for the jobs behind it. See Schedule.
//
// # Waiting claims
//
// State knows which records can be claimed. A Dispatcher decides when a claim gets them, and asks the caller to read the
// log (ReadAhead) or to recall due jobs from the runs while too few are ready.
//
// # Invariants
//
// A record has at most one lease, an attempt number is issued again only after a release or snooze, and a settled record
// is never delivered again (I11). Only an operator's reset starts a record's attempts anew; see Control.
//
// The package is a deterministic state machine without I/O. Times are durations since an arbitrary origin that
// is fixed for the life of a State.
package queue

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/schedule"
)

// Window is the maximum number of open records, which are those that the queue has read but that are not yet
// acknowledged or dead-lettered. At the limit, the queue reads no new records and can only redeliver open ones.
const Window = 10_000

// maxLoadedRecords is the maximum number of unacknowledged records that Load accepts in a stored state. It
// exceeds the normal limit (Window) because released versions have stored more than that.
const maxLoadedRecords = 1 << 20

// DefaultAttempts is the default for Settings.MaxAttempts.
const DefaultAttempts = 5

// Settings holds the user-configurable options of a queue.
type Settings struct {
	// MaxAttempts is the number of deliveries after which a record is dead-lettered. 0 means no limit.
	MaxAttempts uint32
	// Ordered makes the queue deliver the records of each key one at a time, in log order.
	Ordered bool
	// Backoff is the redelivery delay after the first failed attempt, without jitter. It doubles with each further attempt.
	Backoff time.Duration
	// BackoffCap limits every retry delay except one that a handler names. With 0, MaxBackoff limits the backoff.
	BackoffCap time.Duration
	Limits
}

// LeaseEnded is the dead-letter reason of a record whose last lease expired.
const LeaseEnded = "the lease ended, and the record was not settled"

// phase is the delivery state of a record that the queue has read but that is not yet acknowledged or
// dead-lettered.
type phase uint8

const (
	ready      phase = iota // can be claimed
	leased                  // being processed by a consumer
	delayed                 // waiting for a delay to elapse
	blocked                 // waiting for an earlier record with the same key
	dying                   // waiting to be written as a dead letter
	parking                 // has a producer's delay, and waits to be written to a run
	reserved                // waiting for the outcome of a transaction
	suspect                 // waiting for a trial
	unreadable              // waiting until its payload can be read
)

// record is the in-memory state of a record that the queue has read but that is not yet acknowledged or
// dead-lettered. It does not hold the payload.
type record struct {
	place  keyindex.Place
	key    uint64 // key hash; set only in an ordered queue
	origin Origin // set only in a cache or counter
	// seq numbers the records in the order in which they were ingested.
	seq uint64
	// turn orders the records of a key. Unlike seq, it stays the same while a record holds its key from disk.
	turn uint64
	// from is set if the record came from a run.
	from *provenance
	// errorList is set if the record has failed since it was last copied.
	errorList *errorList
	until     time.Duration // expiry of the lease or delay, or 0
	// due is the delivery time of a record that is parking, or the time in its key; see KeyedCopy.
	due ident.Timestamp
	// appended is the record's append time if this coordinator has delivered it, and otherwise 0.
	appended ident.Timestamp
	// dueAt is when a delay in memory last ended or the record was redriven, or 0. Its age counts from then.
	dueAt time.Duration
	// releasedAt is when a consumer last released the record, or 0. Leases granted until then have ended.
	releasedAt time.Duration
	// leasedAt is when the current lease began. After a handover it is 0 until the lease is extended.
	leasedAt   time.Duration
	extensions uint32
	attempts   uint32
	// marks holds further facts about the record's deliveries. Like attempts, and unlike all other fields, it is kept while
	// the record waits on disk.
	marks uint32
	phase phase
	// slotNamed is true if the receipt of the current lease is known to contain the first byte of the key's
	// hash. That byte routes an ack to the right shard if the queue is sharded during the lease.
	slotNamed bool
	// boundForRun is only used while a state is loaded; see Schedule.redirectParking.
	boundForRun bool
	// blocksTwice is true for a canceled record that blocks its key both for its orphan and until the cancellation is durable.
	blocksTwice bool
	// untried is true for a recalled record that has been ready ever since.
	untried   bool
	gate      keyGate
	heapIndex int32      // index in State.ready or State.timed
	holder    ConsumerID // the consumer that last claimed the record
	// prev and next link all unacknowledged records in the order in which they were read. prevInKey and
	// nextInKey link those with the same key.
	prev, next, prevInKey, nextInKey *record
}

// State is the state machine of a queue, or of one shard of a sharded queue. It is not safe for concurrent use.
type State struct {
	Settings
	Layout
	Control
	Schedule  Schedule
	Overrides Overrides
	// hasMarks is true if an open record may have marks, and hasDueTimes if one may have a dueAt. They spare each write of
	// the state a pass over the records that were read ahead.
	hasMarks, hasDueTimes bool

	suspects suspects
	limiter  limiter
	errors   jobErrors
	// StoresHeldKeys must be set once all nodes can load the keys that orphans block.
	StoresHeldKeys bool
	// reordering is true while a change of the Ordered setting is postponed until all records in memory have
	// been acknowledged or dead-lettered.
	reordering bool
	// hasOrigins is true once a record has had an Origin.
	hasOrigins bool

	// topic may be nil, in which case each key's position is its hash.
	topic   Topic
	cursor  cursors.Cursor
	records map[keyindex.Place]*record
	// first and last are the ends of the linked list of unacknowledged records, in the order in which they were
	// read.
	first, last *record
	lastSeq     uint64
	ready       seqHeap
	timed       deadlineHeap
	// keyChains maps each key hash to the list of that key's unacknowledged records. Only ordered queues use
	// it.
	keyChains map[uint64]keyChain
	// MaxPerKey limits the unacknowledged records of one key that are held in memory; 0 means no limit. lagging
	// maps the position of each key that reached the limit, and so has a backlog in the log, to its hash.
	// readingLagging is true if the last read covered only such keys.
	MaxPerKey      int
	lagging        map[ident.Position]uint64
	readingLagging bool
	rewind         rewind
	// deferred estimates how many records were skipped and left in the log because their keys had too many
	// unacknowledged records in memory.
	deferred uint64
	// deferredInexact is true if the count of skipped records may be too low because a range was split or
	// merged. othersFrom is the cursor at which the last read of the keys without a backlog started.
	deferredInexact bool
	othersFrom      cursors.Cursor
	// dying lists the records that must be written as dead letters. DrainDying returns and clears the list.
	dying []keyindex.Place
	// reasons holds, where known, why each record that is waiting to be dead-lettered failed.
	reasons map[keyindex.Place]string
	// checkpoints holds the starting points of the recent reads from the log that can still be undone to free
	// memory, oldest first; see ReleaseReadAhead.
	checkpoints []readCheckpoint

	// consumers holds the recent consumers by name. lastConsumer is the highest ID given to one.
	consumers    map[string]*Consumer
	lastConsumer ConsumerID

	// failing holds the records that failure transactions have reserved.
	failing map[keyindex.Place]failingJob

	leased, reserved int
	acks             ackHistory
	outcomes         outcomeHistory
	// ackedUnwritten holds the records of an ordered queue that were acked since the state was last encoded,
	// and ackedWriting those in the write in flight. Both block their keys until the ack is durable.
	ackedUnwritten, ackedWriting []*record
	// Missed counts the records that retention removed before they were acknowledged or dead-lettered.
	// Scheduled counts the jobs in the inbox that the queue has yet to take in; see KeyedCopy.
	// Dead counts dead letters.
	Missed, Scheduled, Dead uint64
	// Letters says where the dead letters are. recount is set while they are being counted.
	Letters LetterStores
	recount *recount
	// StoredAt is the wall-clock time at which a loaded state was encoded.
	StoredAt ident.Timestamp
}

// New returns an empty queue that starts reading at the given cursor.
func New(s Settings, at cursors.Cursor) *State {
	state := &State{
		Settings: s, cursor: at, records: map[keyindex.Place]*record{}, keyChains: map[uint64]keyChain{}, reasons: map[keyindex.Place]string{},
		lagging: map[ident.Position]uint64{},
	}
	state.Schedule.s = state
	return state
}

// Cursor returns the position after the last ingested record.
func (s *State) Cursor() cursors.Cursor { return s.cursor }

// FreeSlots returns how many more records the queue may read into memory.
func (s *State) FreeSlots() int {
	if s.reordering {
		return 0
	}
	return max(Window-len(s.records)-s.limiter.blockers-s.Schedule.reserve(), 0)
}

// Ready returns the number of records that can be claimed now.
func (s *State) Ready() int { return len(s.ready) }

// Leased returns the number of records that are leased to consumers or reserved by their transactions.
func (s *State) Leased() int { return s.leased + s.reserved }

// Open returns the number of records that the queue has read but that are not yet acknowledged or
// dead-lettered.
func (s *State) Open() int { return len(s.records) }

// Delayed returns the number of records that are not yet due, both in memory and on disk.
func (s *State) Delayed() uint64 {
	parked := s.Schedule.manifest.Counts()
	return uint64(len(s.timed)-s.leased+s.Schedule.parking) + s.Scheduled + parked[schedule.Delayed] + parked[schedule.Retrying]
}

// FetchedRecord is the metadata of a record that was read from the log.
type FetchedRecord struct {
	Place keyindex.Place
	// Key is the hash of the record's key. It is arbitrary for a record without a key.
	Key uint64
	// Origin is zero unless the topic is compacted.
	Origin Origin
	// Delay is how long to hold the record in memory before delivering it. For a long delay the caller sets Due
	// instead, and the record waits in a run until that time (Q5).
	Delay time.Duration
	Due   ident.Timestamp
	// Epoch is the record's leader epoch, and Hidden is the number of internal records before it in its range.
	// Both are needed to build a cursor just before the record.
	Epoch  ident.Epoch
	Hidden uint64
}

// FetchResult is the result of one read from the topic.
type FetchResult struct {
	Records []FetchedRecord
	// Start is the cursor before the first record, and From is its encoded form. Next is the cursor after the
	// last record.
	Start cursors.Cursor
	From  string
	Next  cursors.Cursor
	// AtEnd is true if the read reached the end of the topic.
	AtEnd bool
	// Lost is the number of records that were removed from the log before this read could return them; see
	// State.Lost.
	Lost uint64
}

// Claimable reports whether a consumer could claim the fetched record immediately if it were added to the queue
// now.
func (s *State) Claimable(t *FetchedRecord) bool {
	return t.Delay == 0 && t.Due == 0 && (!s.Ordered || s.keyChains[t.Key].n == 0)
}

// Ingest adds the records of a read that started at the cursor returned by ReadFrom, and advances the cursor.
func (s *State) Ingest(now time.Duration, read FetchResult) {
	share := len(s.lagging) > 0
	switch {
	case share && s.readingLagging && read.AtEnd:
		s.clearLagging(read.Next)
	case !share && len(read.Records) > 0:
		s.checkpointRead(read.From)
	}
	lag, left := map[ident.Position]firstDeferred{}, 0
	for i := range read.Records {
		t := &read.Records[i]
		if s.Has(t.Place) {
			// Either a reset rewound the cursor and the record is still waiting to be dead-lettered, or a restored
			// backup has the record in the schedule although the cursor is before it.
			continue
		}
		if s.deferRecord(t, lag) {
			left++
			continue
		}
		if s.applyOverride(t) {
			continue
		}
		r := &record{place: t.Place, key: t.Key, origin: t.Origin, due: t.Due}
		if r.due > 0 {
			r.phase = parking
		}
		s.add(r, now, t.Delay)
	}
	next := read.Next
	if share {
		next = s.cursor.With(next)
	}
	s.cursor = next
	if s.markLagging(lag); len(s.lagging) > 0 {
		s.Pin()
	}
	if read.AtEnd {
		s.returnBorrowed(read.Next)
		s.noteRewindRead()
	}
	s.updateDeferredCount(&read, share, left)
}

// ParksUntil returns the due time of a record that is waiting to be written to a run, and 0 for any other record.
func (s *State) ParksUntil(p keyindex.Place) ident.Timestamp {
	if r := s.records[p]; r != nil && r.phase == parking {
		return r.due
	}
	return 0
}

// unpark makes a parking record available for delivery, because it has become due before its run was written.
func (s *State) unpark(now time.Duration, p keyindex.Place) {
	if r := s.records[p]; r != nil && r.phase == parking {
		s.remove(r)
		s.Pin() // undoing an earlier read would now lose this record
		s.add(&record{place: p, key: r.key, origin: r.origin}, now, 0)
	}
}

// Dying returns the number of records that are waiting to be written as dead letters.
func (s *State) Dying() (n int) {
	for r := s.first; r != nil; r = r.next {
		if r.phase == dying {
			n++
		}
	}
	return n
}

// add inserts a record into the queue's in-memory state, and files it according to its delivery state, such as
// ready or delayed. It ignores a record that the queue already holds, because the encoding cannot represent it twice.
func (s *State) add(r *record, now, delay time.Duration) {
	if s.Has(r.place) {
		return
	}
	s.lastSeq++
	s.hasOrigins, s.hasMarks = s.hasOrigins || r.origin != 0, s.hasMarks || r.marks != 0
	s.hasDueTimes = s.hasDueTimes || r.dueAt != 0
	r.seq, r.prev = s.lastSeq, s.last
	if s.last != nil {
		s.last.next = r
	} else {
		s.first = r
	}
	s.last, s.records[r.place] = r, r
	s.Schedule.opened(r)
	s.errors.retain(r, slices.Clone(r.errors()), MaxReason)
	s.Overrides.forget(r.place)
	if s.Ordered && r.phase != parking { // a record with a long delay does not block its key
		l := s.keyChains[r.key]
		if r.prevInKey = l.last; r.prevInKey != nil {
			r.prevInKey.nextInKey = r
		}
		l.last, l.n = r, l.n+1
		s.keyChains[r.key] = l
	}
	if delay > 0 {
		r.until = now + delay
	}
	switch {
	case r.phase == parking:
		s.pinThrough(r)
	case r.phase == dying:
		s.dying = append(s.dying, r.place)
	case r.prevInKey != nil:
		r.phase = blocked
	default:
		s.makeAvailable(r)
	}
}

// makeAvailable makes a record ready to be claimed or, if it has a delay, schedules it to become ready when the
// delay ends. A record whose key may be held by a job on disk stays blocked.
func (s *State) makeAvailable(r *record) {
	if r.gate != gateOpen {
		r.phase = blocked
		s.Schedule.recheck(r)
		return
	}
	if r.until > 0 {
		r.phase = delayed
		s.Schedule.arrivals++
		s.timed.push(r)
		return
	}
	if r.isSuspect() {
		s.suspects.push(r)
		return
	}
	r.phase = ready
	s.ready.push(r)
}

// DrainDying returns the records that have been marked for dead-lettering since the last call. Each stays in
// the queue until the caller has stored its dead letter and calls MarkDeadLettered, so that a crash cannot lose
// it (Q2).
func (s *State) DrainDying() []keyindex.Place {
	open := slices.DeleteFunc(s.dying, func(p keyindex.Place) bool { return s.records[p] == nil })
	s.dying = nil
	return open
}

// Has reports whether the queue holds the record at p, that is, the record has been read and is not yet
// acknowledged or dead-lettered.
func (s *State) Has(p keyindex.Place) bool { return s.records[p] != nil }

// IsDying reports whether the record at p is waiting to be written as a dead letter.
func (s *State) IsDying(p keyindex.Place) bool { return s.Has(p) && s.records[p].phase == dying }

// LogLocations returns the locations of the unacknowledged records that can be read only from the log, because
// the queue has no copy of them.
func (s *State) LogLocations() (places []keyindex.Place) {
	for r := s.first; r != nil; r = r.next {
		if !r.hasCopy() {
			places = append(places, r.place)
		}
	}
	return places
}

// Attempts returns how many times the unacknowledged record at the given log location has been delivered.
func (s *State) Attempts(p keyindex.Place) uint32 {
	if r := s.records[p]; r != nil {
		return r.attempts
	}
	return 0
}

// Reason returns the reason of a record that is waiting to be dead-lettered, or "" if it is unknown.
func (s *State) Reason(p keyindex.Place) string { return s.reasons[p] }

// MarkDeadLettered removes a record from the queue after its dead letter has been stored. It reports whether
// the queue still held the record.
func (s *State) MarkDeadLettered(p keyindex.Place) bool {
	r := s.records[p]
	if r == nil || r.phase != dying {
		return false
	}
	s.remove(r)
	if s.Dead++; s.recount != nil {
		s.recount.added[p] = true
	}
	return true
}

// Forget removes an unacknowledged record from the queue, whatever its delivery state. The typical reason is
// that it is no longer in the log.
func (s *State) Forget(p keyindex.Place) {
	if r := s.records[p]; r != nil {
		s.withdraw(r)
		s.remove(r)
	}
}

// withdraw takes r out of the heap, line or count of its phase.
func (s *State) withdraw(r *record) {
	switch r.phase {
	case ready:
		s.ready.remove(r)
	case suspect:
		s.suspects.remove(r)
	case leased, delayed:
		s.stopTimer(r)
	case reserved:
		s.reserved--
	}
}

// remove deletes r from the queue. r must not be in a heap.
func (s *State) remove(r *record) {
	s.unlink(r)
	if s.Ordered && r.phase != parking {
		s.unlinkFromKey(r)
	}
}

// unlink removes r from the queue but leaves it in its key's list of records, so that it keeps blocking the
// key's next record.
func (s *State) unlink(r *record) {
	s.pinThrough(r)
	s.Schedule.closed(r)
	s.errors.release(r)
	delete(s.records, r.place)
	delete(s.reasons, r.place)
	if r.prev != nil {
		r.prev.next = r.next
	} else {
		s.first = r.next
	}
	if r.next != nil {
		r.next.prev = r.prev
	} else {
		s.last = r.prev
	}
}

// unlinkFromKey removes r from the list of its key's unacknowledged records. If r was the first, the key's next
// record becomes available for delivery.
func (s *State) unlinkFromKey(r *record) {
	l := s.keyChains[r.key]
	if l.n--; l.n <= 0 {
		delete(s.keyChains, r.key)
	} else {
		if r.nextInKey != nil {
			r.nextInKey.prevInKey = r.prevInKey
		} else {
			l.last = r.prevInKey
		}
		s.keyChains[r.key] = l
	}
	if r.prevInKey != nil {
		r.prevInKey.nextInKey = r.nextInKey
	} else if r.nextInKey != nil {
		s.makeAvailable(r.nextInKey)
	}
}
