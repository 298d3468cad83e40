package queues

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// Limits and defaults of a claim.
const (
	maxClaim = 1000
	// maxClaimBytes limits the size of a claim's records, excluding the last one. A frame can hold this much
	// plus one record of the maximum size.
	maxClaimBytes = 8<<20 - 256<<10
	defaultLease  = 30 * time.Second
	minLease      = time.Second
	maxLease      = 12 * time.Hour
	// unreadableDelay is how long a record that could not be read is withheld before the next try.
	unreadableDelay = 30 * time.Second
	// maxScanOvertime limits how long a claim request may exceed its wait time while the queue is still
	// scanning the log for records to deliver.
	maxScanOvertime = 5 * time.Second
)

func leaseDuration(ms uint64) (time.Duration, error) {
	if ms == 0 {
		return defaultLease, nil
	}
	d := time.Duration(min(ms, 1<<40)) * time.Millisecond
	if d < minLease || d > maxLease {
		return 0, status.New(status.InvalidArgument, "lease must be between %v and %v, got %v", minLease, maxLease, d)
	}
	return d, nil
}

// parseClaim validates m and returns the number of records and the lease duration that it requests.
func parseClaim(m *quirev1.ClaimRequest) (n int, lease time.Duration, err error) {
	if m.Max > maxClaim {
		return 0, 0, status.New(status.InvalidArgument, "claim size must be at most %d, got %d", maxClaim, m.Max)
	}
	if len(m.Consumer) > queuesettings.MaxNameBytes || !utf8.ValidString(m.Consumer) || strings.ContainsFunc(m.Consumer, unicode.IsControl) {
		return 0, 0, status.New(status.InvalidArgument,
			"consumer name must be at most %d bytes of UTF-8 without control characters, got %.300q", queuesettings.MaxNameBytes, m.Consumer)
	}
	lease, err = leaseDuration(m.LeaseMs)
	return int(max(m.Max, 1)), lease, err
}

// claim leases records to a consumer, waiting up to m.WaitMs for the first one.
func (q *queue) claim(ctx context.Context, m *quirev1.ClaimRequest) (*quirev1.ClaimResponse, error) {
	n, lease, err := parseClaim(m)
	if err != nil {
		return nil, err
	}
	until := time.Now().Add(time.Duration(m.WaitMs) * time.Millisecond)
	q.mu.Lock()
	holder := q.seeConsumer(m)
	q.mu.Unlock()
	for {
		var leases []rq.Lease
		var out []*quirev1.QueueRecord
		var needed uint32
		ready, err := q.whenReady(ctx, until, n, func(now time.Duration) {
			if leases, needed = q.fitLeases(m, q.lease(holder, now, n, lease, q.responseSizeLimiter())); needed == 0 {
				out = q.takePayloads(leases, n)
			}
		})
		if !ready || needed > 0 {
			return &quirev1.ClaimResponse{NeededBytes: needed}, err
		}
		answer, err := q.deliver(ctx, m, leases, out)
		if err != nil || ClaimIsDone(answer) {
			return answer, err
		}
		// The claim has nothing to deliver, because the records that it leased are gone from the log or the
		// first one is corrupt. Lease other records.
	}
}

// readFailurePrefix starts the message of every error that readFailure wraps. Such errors are recognized by their text,
// because a broker that forwarded a claim receives only an error's code and message.
const readFailurePrefix = "the queue cannot read its topic: "

// readFailure wraps an Unavailable error from reading the queue's topic, so that the client sees that cause when its
// claim times out, and not that the queue has no coordinator. It returns other errors unchanged.
func readFailure(err error) error {
	if status.CodeOf(err) != status.Unavailable {
		return err
	}
	return status.New(status.Unavailable, readFailurePrefix+"%w", err)
}

// IsReadFailure reports whether a claim has failed because the queue cannot read its topic.
func IsReadFailure(err error) bool { return strings.HasPrefix(err.Error(), readFailurePrefix) }

// seeConsumer notes that the consumer named in a claim request is active, and returns its ID. The caller must
// hold q.mu.
func (q *queue) seeConsumer(m *quirev1.ClaimRequest) rq.ConsumerID {
	return q.state.SeeConsumer(q.now(), cmp.Or(m.Consumer, "unnamed"))
}

// whenReady waits until a claim for n records can be served, and then calls the take callback with q.mu held.
// It returns false if no record is ready by the given deadline.
func (q *queue) whenReady(ctx context.Context, until time.Time, n int, take func(now time.Duration)) (bool, error) {
	var short topUp
	for look := uint64(0); ; {
		q.mu.Lock()
		if short.claim == 0 {
			q.reader.claims++
			short.claim = q.reader.claims
		}
		if q.own.Err() != nil || q.own.Draining() {
			defer q.mu.Unlock()
			return false, cmp.Or(q.own.Err(), error(coord.ErrNotCoordinator))
		}
		if !q.state.Delivers() {
			changed := q.changed
			q.used, look = time.Now(), 0
			q.mu.Unlock()
			if time.Until(until) <= 0 {
				return false, nil
			}
			if err := q.env.Await(ctx, changed, time.Until(until)); err != nil {
				return false, err
			}
			continue
		}
		if q.state.Reorder() {
			// A change of the ordering setting just took effect. Reading was suspended until now, so check the
			// log again.
			look = 0
		}
		q.pollSchedule()
		q.used = time.Now()
		now := q.now()
		if q.state.Expire(now); q.state.Ready() > 0 && q.awaitsMore(&short, n) {
			changed := q.changed
			q.mu.Unlock()
			if err := q.env.Await(ctx, changed, time.Until(short.deadline)); err != nil {
				return false, err
			}
			continue
		}
		left := time.Until(until)
		if ready := q.state.Ready(); ready > q.offer.pending() || ready > 0 && left <= 0 {
			defer q.mu.Unlock()
			take(now)
			return true, nil
		}
		if look == 0 {
			look = q.requestScan(until, n)
		}
		if look > 0 && q.scanDone(look) && !q.scanning && (left <= 0 || coord.IsPermanent(q.reader.err)) || left < -maxScanOvertime {
			defer q.mu.Unlock()
			return false, readFailure(q.reader.failure())
		}
		wait := max(left, coord.PollInterval)
		if due, any := q.state.NextDeadline(); any {
			wait = min(wait, due-now)
		}
		if q.state.Ready() > 0 {
			wait = min(wait, time.Until(q.offer.until))
		}
		if later := q.nextDue.Sub(q.b.Now()); later > 0 {
			// Wake up when the next delayed record becomes due.
			wait = min(wait, later)
		}
		changed := q.changed
		q.mu.Unlock()
		if err := q.env.Await(ctx, changed, wait); err != nil {
			return false, err
		}
	}
}

// lease leases up to n records. The caller must hold q.mu.
func (q *queue) lease(
	holder rq.ConsumerID, now time.Duration, n int, lease time.Duration, fits func(keyindex.Place) bool,
) []rq.Lease {
	q.state.NameSlots = q.b.Level().Has(feature.ShardedQueues)
	return q.state.ClaimFor(holder, now, n, lease, fits)
}

// takePayloads removes the payloads of the records that a claim for n records has leased from the prefetch buffer. A
// payload is nil if it was not buffered, as is always the case for a redelivery. The caller must hold q.mu.
func (q *queue) takePayloads(leases []rq.Lease, n int) []*quirev1.QueueRecord {
	out := make([]*quirev1.QueueRecord, len(leases))
	for i, l := range leases {
		out[i] = q.prefetch.take(l.Place)
	}
	q.offer.remove(len(leases))
	q.reader.recordClaim(len(leases), n)
	q.readAhead()
	return out
}

// deliver builds a claim's response from the records that it has leased. It reads the payloads that were not
// prefetched, and confirms that this broker still owns the queue. Leases that do not make it into the response
// are undone and do not count as attempts. If the first record is corrupt, it is postponed so that it does not
// block the others.
func (q *queue) deliver(
	ctx context.Context, m *quirev1.ClaimRequest, leases []rq.Lease, out []*quirev1.QueueRecord,
) (*quirev1.ClaimResponse, error) {
	if trimmed := q.b.TrimFilter(q.topic); trimmed != nil {
		for i, l := range leases {
			if trimmed(l.Place) {
				out[i] = nil // discard the prefetched copy
			}
		}
	}
	var needed uint32
	var err error
	if slices.Contains(out, nil) {
		places := make([]keyindex.Place, len(leases))
		for i, l := range leases {
			places[i] = l.Place
		}
		out, err = q.fillMissing(ctx, places, out, min(cmp.Or(int(m.MaxBytes), maxClaimBytes), maxClaimBytes))
		err = readFailure(err)
		out, needed = q.fitRecords(m, len(leases), out)
	}
	unreadable := status.CodeOf(err) == status.DataCorrupt
	if unreadable {
		q.env.Log.Error("cannot deliver unreadable record", "topic", q.topic, "queue", q.name, "record", leases[0].Place, "err", err)
		err = nil
	}
	answer := q.claimResponse(leases, out)
	if answer.NeededBytes = needed; err == nil && needed == 0 {
		err = q.own.ConfirmOwnership(ctx)
	}
	if err == nil && ctx.Err() != nil {
		err = coord.Canceled(ctx) // leave the records for a consumer that is still connected
	}
	given := len(out)
	if err != nil {
		given = 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if unreadable {
		q.state.Postpone(q.now(), leases[0], unreadableDelay)
	}
	if given < len(leases) {
		q.state.Undo(leases[given:])
		q.Notify()
	}
	for i, r := range out[:given] {
		if r == nil {
			q.dropMissing(leases[i].Place)
		}
	}
	if err != nil {
		return nil, err
	}
	q.recordDelivery(leases, out, answer)
	return answer, nil
}

func (q *queue) claimResponse(leases []rq.Lease, out []*quirev1.QueueRecord) *quirev1.ClaimResponse {
	answer := &quirev1.ClaimResponse{Records: make([]*quirev1.QueueRecord, 0, len(out))}
	for i, r := range out {
		if r != nil {
			r.Receipt, r.Attempt, r.Id = q.receipt(leases[i]), leases[i].Attempt, q.recordID(leases[i].Place, r)
			answer.Records = append(answer.Records, r)
		}
	}
	return answer
}

// recordDelivery updates the metrics after a delivery and marks the state unsaved. The caller must hold q.mu.
func (q *queue) recordDelivery(leases []rq.Lease, out []*quirev1.QueueRecord, answer *quirev1.ClaimResponse) {
	q.own.MarkUnsaved()
	q.measure(leases, out)
	q.svc.records.WithLabelValues("claimed").Add(float64(len(answer.Records)))
}
