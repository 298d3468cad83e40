package queue

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

const (
	// maxSearchOvertime limits how long a claim may exceed its deadline while the queue is still searching for records.
	maxSearchOvertime = 5 * time.Second
	// recheckInterval is how often a claim that is past its deadline checks whether that search has ended.
	recheckInterval = 30 * time.Millisecond
	// topUpTimeout limits how long a claim that has found fewer records than it wants waits for more to be read.
	topUpTimeout = time.Second
	// offerTimeout is how long records that were too large for a claim are hidden from other waiting claims. Without
	// this, one large record would make every waiting consumer reserve memory and claim again.
	offerTimeout = 50 * time.Millisecond
	// slowReadTimeout is how long claims count on records that were set aside while their read is still in flight.
	slowReadTimeout = 2 * time.Second
)

// Dispatcher decides what happens to each claim of a queue: whether it receives records now, which read must come first,
// and how long it waits. Every rule about when a claim may be served belongs in Next.
//
// It keeps no list of claims. The driver calls Next for a claim until the result is Deliver, Wait or GiveUp, and again
// after each wait. Nothing of a Dispatcher is stored.
type Dispatcher struct {
	state *State
	// Reads decides when the log is read.
	Reads ReadAhead
	// Arriving is set by the driver while the inbox of a queue that was just loaded may hold due jobs. Claims then do not
	// report an empty queue.
	Arriving bool

	offer offer
	// slowReadUntil is when claims stop waiting for a slow read of payloads.
	slowReadUntil time.Duration

	lastFailure claimFailure
}

// NewDispatcher returns the dispatcher for the claims of s.
func NewDispatcher(s *State) *Dispatcher {
	return &Dispatcher{state: s, Reads: ReadAhead{state: s, target: minReadAhead}}
}

// Conditions are the inputs to a decision that come from outside the queue.
type Conditions struct {
	// Now is the time on the queue's clock.
	Now time.Duration
	// Day is the cluster time. It is only used while Dispatcher.NeedsDay.
	Day ident.Timestamp
	// BufferFull is true if there is no memory for more payloads, so that the queue must read only on demand.
	BufferFull bool
}

// Claim is a consumer's request for records, and the progress of its wait.
type Claim struct {
	// Max is the number of records that the consumer wants.
	Max int
	// Consumer is the result of State.SeeConsumer.
	Consumer ConsumerID
	// Began is when the consumer sent the claim, and Deadline is the time until which it waits for its first record.
	Began, Deadline time.Duration
	// Immediate is set if the caller cannot block. Such a claim never gets Wait. GiveUp then only means that no record is
	// ready in memory.
	Immediate bool

	phase claimPhase
	// number orders the claim among the fetches; see ReadAhead.sawEndSince.
	number uint64
	// search is the number of the search that the claim waits for in claimSearching.
	search uint64
	// topUpUntil is when the claim stops waiting for more records. It is 0 until the claim has found some, but too few.
	topUpUntil time.Duration
}

type claimPhase uint8

const (
	// claimNew is a claim that the dispatcher has not seen, or whose records could not be delivered.
	claimNew claimPhase = iota
	// claimWatching has requested no search, because the queue is paused or a long poll will see any new record.
	claimWatching
	// claimSearching has requested a search of the log, and must not report an empty queue before that has ended.
	claimSearching
)

// Action is what the driver must do next for a claim.
type Action uint8

const (
	// Deliver means that the claim may lease records. The driver must do so before anything else changes the queue.
	Deliver Action = iota + 1
	// Read means that the driver must start its reader or, if that is in a long poll, interrupt the poll.
	Read
	// Recall means that the driver must take up to Step.Limit due jobs from the runs, check the keys that Schedule.StartCheck
	// returns, and then call Schedule.EndRecall.
	Recall
	// Wait means that the claim sleeps until Step.WakeAt, or until the queue changes.
	Wait
	// GiveUp means that the claim ends without records, and with Step.Err.
	GiveUp
)

// Step is a decision about a claim.
type Step struct {
	Action Action
	// Limit is the most jobs that a Recall may take.
	Limit int
	// WakeAt is the end of a Wait.
	WakeAt time.Duration
	// Err is set with GiveUp if the log could not be read, so that the queue is not known to be empty.
	Err error
	// Again is set with GiveUp if the consumer must send a new claim to show that it is alive; see suspects.
	Again bool
}

// Next returns the next step for c. It also expires leases and delays.
func (d *Dispatcher) Next(c *Claim, in Conditions) Step {
	s := d.state
	if c.phase == claimNew {
		*c = Claim{Max: c.Max, Consumer: c.Consumer, Began: c.Began, Deadline: c.Deadline, Immediate: c.Immediate}
		c.phase, c.number = claimWatching, d.Reads.numberClaim()
	}
	expired := c.Immediate || in.Now >= c.Deadline
	if !s.Delivers() {
		if c.phase = claimWatching; expired {
			return Step{Action: GiveUp}
		}
		return Step{Action: Wait, WakeAt: c.Deadline}
	}
	if s.Reorder() {
		c.phase = claimWatching // reading was suspended until now, so an earlier search proves nothing
	}
	if limit, ok := d.startRecall(c, in); ok {
		return Step{Action: Recall, Limit: limit}
	}
	s.Expire(in.Now)
	stale := in.Now-c.Began > freshClaimAge
	g := s.grantFor(c.Consumer, in.Now, stale)
	if stale && g.trial && g.n > 0 {
		return Step{Action: GiveUp, Again: true}
	}
	if !g.capped {
		if step, waits := d.topUp(c, in); waits {
			return step
		}
	}
	if g.n > d.offer.pending(in.Now) || g.n > 0 && expired {
		c.phase = claimNew
		return Step{Action: Deliver}
	}
	if g.capped && s.Ready() > 0 { // the records are held back, so there is no point in searching for more
		if c.phase = claimWatching; expired {
			return Step{Action: GiveUp}
		}
		return Step{Action: Wait, WakeAt: d.nextEvent(in, c.Deadline)}
	}
	if c.Immediate {
		if d.Reads.expect(c.Max); d.Reads.Start(in) {
			return Step{Action: Read}
		}
		return Step{Action: GiveUp}
	}
	return d.search(c, in)
}

// topUp reports whether c should wait although some records are ready, and returns the step if so.
//
// A queue reads ahead only as much as recent claims suggest, so the topic may have more records than are ready. Consumers
// take a short claim to mean that the queue is drained. Such a claim therefore waits until the reader has reached the end
// of the topic, but never for new records to be appended.
func (d *Dispatcher) topUp(c *Claim, in Conditions) (_ Step, waits bool) {
	if ready := d.state.Ready(); ready == 0 || ready >= c.Max || c.Immediate {
		return Step{}, false
	}
	if c.topUpUntil == 0 {
		c.topUpUntil = in.Now + topUpTimeout
	}
	if in.Now >= c.topUpUntil {
		return Step{}, false
	}
	wait := Step{Action: Wait, WakeAt: c.topUpUntil}
	// If an ordered queue has left the backlog of some keys in the log, the rest of the topic may hold nothing claimable.
	if d.Reads.sawEndSince(c.number) || d.Reads.failure(in.Now) != nil || d.state.HasLaggingKeys() {
		return wait, d.loading()
	}
	if d.Reads.expect(c.Max); d.Reads.Start(in) {
		return Step{Action: Read}, true
	}
	return wait, d.Reads.Running() || d.loading()
}

// search returns the step for a claim that finds no record to lease.
func (d *Dispatcher) search(c *Claim, in Conditions) Step {
	r := &d.Reads
	if c.phase == claimWatching {
		if r.waitFor(c.Deadline); !r.Polling() || in.Now >= c.Deadline {
			c.phase, c.search = claimSearching, r.RequestSearch(c.Max)
			if r.Polling() || r.Start(in) {
				return Step{Action: Read}
			}
		}
	}
	left := c.Deadline - in.Now
	searched := c.phase == claimSearching && r.searchEnded(c.search) && !d.loading() && in.Now >= d.slowReadUntil
	if searched && (left <= 0 || isPermanent(r.err)) || left < -maxSearchOvertime {
		return Step{Action: GiveUp, Err: r.failure(in.Now)}
	}
	return Step{Action: Wait, WakeAt: d.nextEvent(in, in.Now+max(left, recheckInterval))}
}

// nextEvent returns the earliest time, up to limit, at which the passing of time alone can make a record available.
func (d *Dispatcher) nextEvent(in Conditions, limit time.Duration) time.Duration {
	at := d.state.limiter.nextEvent(d.state, in.Now, d.state.suspects.nextEvent(in.Now, limit))
	if expiry, ok := d.state.NextDeadline(); ok {
		at = min(at, expiry)
	}
	if d.offer.pending(in.Now) > 0 {
		at = min(at, d.offer.until)
	}
	if due := d.state.Schedule.manifest.WakeAt(); due > in.Day {
		at = in.Now + min(at-in.Now, due.Sub(in.Day))
	}
	return at
}

// Leased records that a claim has leased n records after Deliver.
func (d *Dispatcher) Leased(c *Claim, n int) {
	d.offer.records = max(d.offer.records-n, 0)
	d.Reads.claimed += n
	d.Reads.expect(c.Max)
}

// Offer hides n ready records from waiting claims for a moment, because a claim for which they were too large will be
// repeated with more memory.
func (d *Dispatcher) Offer(now time.Duration, n int) {
	d.offer = offer{d.offer.pending(now) + n, now + offerTimeout}
}

// AwaitSlowRead keeps claims from reporting an empty queue until EndSlowRead, or for a short time, because records that
// were set aside may be about to return.
func (d *Dispatcher) AwaitSlowRead(now time.Duration) { d.slowReadUntil = now + slowReadTimeout }

// EndSlowRead undoes AwaitSlowRead.
func (d *Dispatcher) EndSlowRead() { d.slowReadUntil = 0 }

// offer counts the ready records for which a repeated claim is expected.
type offer struct {
	records int
	until   time.Duration
}

func (o offer) pending(now time.Duration) int {
	if now >= o.until {
		return 0
	}
	return o.records
}

// FreeSlots returns how many more records the queue can take, apart from those that the fetch in flight may return.
func (d *Dispatcher) FreeSlots() int { return max(d.state.FreeSlots()-d.Reads.reserved, 0) }

// crowded reports whether the queue is so close to its limit of open records that a read or a recall may be waiting for
// space.
func (d *Dispatcher) crowded() bool { return d.FreeSlots() < MaxReadAhead }

// Mark is what waiting claims could see of a queue at one moment.
type Mark struct {
	ready   int
	crowded bool
	// limited is true if the queue had its maximum number of leases, and trials is suspects.changes.
	limited bool
	trials  uint64
}

// Mark is called before leases are ended, and its result is passed to Unblocked afterwards.
func (d *Dispatcher) Mark() Mark {
	s := d.state
	return Mark{s.Ready(), d.crowded(), s.limiter.isFull(s), s.suspects.changes}
}

// Unblocked reports whether waiting claims must be woken, because records have become ready since m or are no longer held
// back, or the queue had no space to load more.
func (d *Dispatcher) Unblocked(m Mark) bool {
	s := d.state
	return s.Ready() > m.ready || m.crowded || m.limited && !s.limiter.isFull(s) || m.trials != s.suspects.changes
}

// NeedsDay reports whether any job waits on disk, so that a decision depends on Conditions.Day.
func (d *Dispatcher) NeedsDay() bool { return d.state.Schedule.manifest.Runs() > 0 }

// loading reports whether records may become ready without a read of the log.
func (d *Dispatcher) loading() bool { return d.Arriving || d.state.Schedule.recalling }

// startRecall reports whether a claim needs the step Recall, and for how many jobs. Due jobs are read ahead as far as new
// records are, but independently of them. Both are claimed in the order of their arrival, so neither can starve the other.
func (d *Dispatcher) startRecall(c *Claim, in Conditions) (limit int, ok bool) {
	w := &d.state.Schedule
	if w.recalling {
		return 0, false
	}
	if wanted := max(d.Reads.wanted(), c.Max); w.manifest.Runs() > 0 && w.manifest.WakeAt() <= in.Day && w.untried < wanted {
		limit = min(2*wanted, w.room(d.Reads.reserved))
	}
	w.recalling = limit > 0 || len(w.unchecked) > 0
	return limit, w.recalling
}

// StartCheck reports whether the driver must perform the step Recall with a limit of 0, although no claim has asked for it.
func (d *Dispatcher) StartCheck() bool {
	w := &d.state.Schedule
	if w.recalling {
		return false
	}
	w.recalling = len(w.unchecked) > 0 || w.manifest.Stale()
	return w.recalling
}
