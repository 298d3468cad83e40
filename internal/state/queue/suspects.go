package queue

import (
	"slices"
	"time"
)

// A job that kills its worker makes the leases of all the worker's jobs expire. The queue cannot see which of them is
// guilty, and delivering them together again would dead-letter them all. It finds out as follows (decision 083):
//
//   - One such expiry changes nothing, because deployments and lost machines cause them all the time.
//   - After a second one the record is a suspect. Suspects wait in a line of their own and are leased one at a time in the
//     whole queue, or a sixteenth of them if there are many. Such a lease is a trial. Other records are delivered as usual.
//   - A suspect goes only to a fresh claim, because the long poll of a frozen worker stays open. An older claim is ended
//     instead, and a consumer that is alive claims again.
//   - A suspect whose consumer reports any result is acquitted, and its expiries no longer count as attempts.
//   - An expiry that took other leases with it never makes a dead letter, except in a final trial. That is a suspect's last
//     attempt, during which no other suspect is leased, and its consumer has no other record. If the consumer does get
//     another, and loses both, a suspect that has not exceeded its attempts is tried once more.
//
// Only the last rule depends on the names of consumers, which several workers may share, and it applies only for a few seconds.

const (
	// suspectCrashes is the number of shared expiries that makes a record a suspect.
	suspectCrashes = 2
	// trialShare is the number of suspects for each one that may be on trial.
	trialShare = 16
	// trialTimeout is how long trials that are not final keep further ones from starting, so that long jobs overlap.
	trialTimeout = 30 * time.Second
	// isolationTimeout limits how long a consumer gets no other records, both before a final trial and during it.
	isolationTimeout = 5 * time.Second
	// freshClaimAge is how long a claim shows that its consumer is alive. The shortest lease, extended after each third of
	// its duration, outlasts its consumer by more than this.
	freshClaimAge = 500 * time.Millisecond
	// massFailure is the number of consecutive convictions that shows that the failures are not caused by a few jobs. Each
	// further one doubles the number of concurrent final trials, because otherwise suspects would fill the queue.
	massFailure = 8
)

// suspects holds the line of suspects, and decides when each is tried.
type suspects struct {
	waiting []*record
	// running is the number of trials, and finals is how many of them are final. lastStart is when the latest began.
	running, finals int
	lastStart       time.Duration
	convictions     int
	isolation       isolation
	// lastLoss is when a lease last expired, and losses is the number of overlapping leases that have expired until then.
	lastLoss time.Duration
	losses   int
	// unstored is true if a lease has expired since the state was last encoded.
	unstored bool
	// changes counts the events that may let a waiting claim proceed.
	changes uint64
}

// isolation is the consumer that is set aside for a final trial. The zero value is none.
type isolation struct {
	consumer ConsumerID
	until    time.Duration
	// draining is true until the trial starts, and leases is then the number that the consumer has yet to end.
	draining bool
	leases   int
	// shared is true if the consumer has held another record during the trial.
	shared bool
}

func (t *suspects) push(r *record) {
	r.phase = suspect
	t.waiting = append(t.waiting, r)
	t.changes++
}

func (t *suspects) remove(r *record) {
	if i := slices.Index(t.waiting, r); i > 0 {
		t.waiting = slices.Delete(t.waiting, i, i+1)
	} else {
		t.waiting[0], t.waiting = nil, t.waiting[1:]
	}
	t.changes++
}

// next returns how many suspects at the head of the line may be tried now, and whether those trials are final.
func (t *suspects) next(now time.Duration, maxAttempts uint32) (n int, final bool) {
	if len(t.waiting) == 0 {
		return 0, false
	}
	width := max((len(t.waiting)+t.running)/trialShare, 1)
	isFinal := func(r *record) bool {
		used := r.usedAttempts()
		return maxAttempts > 0 && (used >= maxAttempts || used+1 == maxAttempts && width == 1)
	}
	room := width - t.running
	switch final = isFinal(t.waiting[0]); {
	case final && t.running > t.finals, !final && t.finals > 0:
		return 0, final
	case final:
		room = 1<<min(max(t.convictions+1-massFailure, 0), 14) - t.running
	case now >= t.lastStart+trialTimeout:
		room = width
	}
	for n < min(room, len(t.waiting)) && isFinal(t.waiting[n]) == final {
		n++
	}
	return n, final
}

// admit returns the number of suspects that a consumer of s may lease now, whether their trials are final, and whether
// the consumer may lease other records instead. It sets the consumer aside if a final trial needs one, unless its
// claim is stale. The caller must not lease suspects to a stale claim.
func (t *suspects) admit(s *State, consumer ConsumerID, now time.Duration, stale bool) (n int, final, others bool) {
	iso := &t.isolation
	// The shards of a queue do not know of each other's leases, so they cannot keep a consumer idle.
	if n, final = t.next(now, s.MaxAttempts); n == 0 || !final || s.IsSharded() || t.convictions >= massFailure {
		if iso.draining {
			*iso = isolation{}
		}
		return n, final, iso.consumer != consumer || now >= iso.until
	}
	if !iso.draining {
		if stale {
			return n, true, false
		}
		*iso = isolation{consumer: consumer, until: now + isolationTimeout, draining: true, leases: s.countLeases()[consumer]}
	}
	if now >= iso.until || iso.consumer == consumer && iso.leases <= 0 {
		return n, true, false
	}
	return 0, true, iso.consumer != consumer
}

// noteLease must be called when a consumer leases a record that is not a suspect.
func (t *suspects) noteLease(consumer ConsumerID) {
	if iso := &t.isolation; t.finals > 0 && iso.consumer == consumer {
		iso.shared = true
	}
}

// isConclusive reports whether the expiry of r's lease, which has not ended yet, convicts r even if others expire too.
func (t *suspects) isConclusive(r *record, maxAttempts uint32) bool {
	return finalMark.of(r) > 0 && (!t.isolation.shared || r.usedAttempts() > maxAttempts)
}

// start records the beginning of r's trial.
func (t *suspects) start(s *State, r *record, now time.Duration, final bool) {
	t.running, t.lastStart = t.running+1, now
	if !final {
		return
	}
	finalMark.set(r, 1)
	if t.finals++; t.isolation.draining {
		t.isolation = isolation{consumer: r.holder, until: now + isolationTimeout, shared: s.countLeases()[r.holder] > 1}
		t.changes++
	}
}

// leaseResumed undoes leaseEnded for a record that is not a suspect.
func (t *suspects) leaseResumed(r *record) {
	if iso := &t.isolation; iso.draining && iso.consumer == r.holder {
		iso.leases++
	}
}

// leaseEnded must be called whenever a lease ends.
func (t *suspects) leaseEnded(r *record) {
	if iso := &t.isolation; iso.draining && iso.consumer == r.holder {
		iso.leases--
		t.changes++
	}
	if !r.isSuspect() {
		return
	}
	t.running--
	t.changes++
	if finalMark.of(r) > 0 {
		finalMark.set(r, 0)
		t.finals, t.isolation = t.finals-1, isolation{}
	}
}

// acquit clears the suspicion of a record whose consumer has survived it. The lease must have ended.
func (t *suspects) acquit(r *record) {
	if r.isSuspect() {
		r.excuseCrashes()
		suspectMark.set(r, 0)
		t.convictions = 0
	}
}

// excuseCrashes stops counting the expired leases of a suspect as attempts.
func (r *record) excuseCrashes() {
	if r.isSuspect() {
		excusedCount.add(r, crashCount.of(r))
		crashCount.set(r, 0)
	}
}

// judge updates the marks of a record of s whose lease has expired. A record that is a suspect afterwards must be retried,
// even if it has no attempts left.
func (t *suspects) judge(s *State, r *record, now time.Duration, conclusive bool) {
	if t.lastLoss <= r.leasedAt {
		t.losses = 0
	}
	t.lastLoss, t.losses, t.unstored = now, t.losses+1, true
	company, used := t.losses-1+s.leased, r.usedAttempts()
	exhausted := s.MaxAttempts > 0 && used >= s.MaxAttempts
	switch {
	case s.MaxAttempts == 1, exhausted && (conclusive || company == 0): // a limit of 1 forbids any retry
		suspectMark.set(r, 0)
		if t.convictions += int(flagIf(conclusive, 1)); len(t.waiting) == 0 {
			t.convictions = 0
		}
	case company > 0:
		crashCount.add(r, 1)
		s.hasMarks = true
		// Waiting for a second expiry would cost the guilty record an extra attempt if its next is the last. That is
		// cheaper than trying many records, or long ones, in turn.
		lastChance := used+1 == s.MaxAttempts && company < trialShare && r.extensions == 0
		if exhausted || lastChance || crashCount.of(r) >= suspectCrashes {
			suspectMark.set(r, 1)
		}
	}
}

// HasUnstoredExpiry reports whether a lease has expired since the state was last encoded. The caller should then store it
// soon, or the next coordinator takes the lease for one that ended with the failover, and learns nothing about the record.
func (s *State) HasUnstoredExpiry() bool { return s.suspects.unstored }

// nextEvent returns the earliest time after now, up to limit, at which a timeout changes the result of admit.
func (t *suspects) nextEvent(now, limit time.Duration) time.Duration {
	if at := t.lastStart + trialTimeout; len(t.waiting) > 0 && at > now {
		limit = min(limit, at)
	}
	if t.isolation.until > now {
		limit = min(limit, t.isolation.until)
	}
	return limit
}
