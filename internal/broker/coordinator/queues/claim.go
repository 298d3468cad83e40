package queues

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/format/wire"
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
)

// claims leases records to consumers. It performs the steps that rq.Dispatcher decides on, and builds the responses.
type claims struct {
	q        *instance
	sharder  *sharder
	payloads *payloads
	inbox    *inbox
	recaller *recaller
	reader   *logReader

	// undelivered holds the leases of the claims that have yet to respond.
	undelivered map[*claimRequest][]rq.Lease
}

// claimRequest is a validated request, with the state of its wait.
type claimRequest struct {
	rq.Claim
	m     *quirev1.ClaimRequest
	lease time.Duration
}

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

// parseClaim validates m and applies its defaults.
func parseClaim(m *quirev1.ClaimRequest) (r claimRequest, err error) {
	if m.Max > maxClaim {
		return r, status.New(status.InvalidArgument, "claim size must be at most %d, got %d", maxClaim, m.Max)
	}
	if len(m.Consumer) > queuesettings.MaxNameBytes || !utf8.ValidString(m.Consumer) || strings.ContainsFunc(m.Consumer, unicode.IsControl) {
		return r, status.New(status.InvalidArgument,
			"consumer name must be at most %d bytes of UTF-8 without control characters, got %.300q", queuesettings.MaxNameBytes, m.Consumer)
	}
	if m.Worker != "" {
		if err := checkWorker(m.Worker); err != nil {
			return r, err
		}
	}
	r.m, r.Max = m, int(max(m.Max, 1))
	r.lease, err = leaseDuration(m.LeaseMs)
	return r, err
}

// serve leases records to a consumer, waiting up to m.WaitMs for the first one.
func (c *claims) serve(ctx context.Context, m *quirev1.ClaimRequest) (*quirev1.ClaimResponse, error) {
	r, err := parseClaim(m)
	if err != nil {
		return nil, err
	}
	r.Began, r.Deadline = c.began(m), c.q.now()+time.Duration(m.WaitMs)*time.Millisecond
	c.q.mu.Lock()
	r.Consumer = c.seeConsumer(m)
	c.q.mu.Unlock()
	wait := c.q.svc.BeginWait(ctx, m)
	defer wait.Close()
	for {
		leases, out, empty, err := c.awaitLeases(wait.Ctx, &r)
		if err != nil && wait.Ended() {
			return &quirev1.ClaimResponse{Ended: true}, nil
		}
		if len(leases) == 0 {
			return empty, err
		}
		answer, err := c.deliver(ctx, &r, leases, out)
		if err != nil || ClaimIsDone(answer) {
			return answer, err
		}
		// The claim has nothing to deliver, because the records that it leased are gone from the log or the
		// first one cannot be read. Lease other records.
	}
}

// began returns when the client sent m.
func (c *claims) began(m *quirev1.ClaimRequest) time.Duration {
	return c.q.now() - time.Duration(m.WaitedMs)*time.Millisecond
}

// begin is like serve for a single record, but returns nil instead of waiting, reading or writing.
func (c *claims) begin(m *quirev1.ClaimRequest) *wire.PendingResponse {
	q := c.q
	r, err := parseClaim(m)
	trimmed := q.b.TrimFilter(q.topic)
	q.mu.Lock()
	defer q.mu.Unlock()
	if err != nil || r.Max > 1 || q.state.IsLimited() || c.checkServing() != nil || !q.own.HasLeaderLease() {
		return nil
	}
	r.Immediate, r.Began, r.Consumer = true, c.began(m), c.seeConsumer(m)
	step, now := c.decide(&r.Claim)
	if step.Action != rq.Deliver {
		return nil
	}
	leases := c.lease(&r, now, func(p keyindex.Place) bool { return q.prefetch.has(p) && (trimmed == nil || !trimmed(p)) })
	out := c.takePayloads(&r, leases)
	if len(leases) == 0 {
		return nil
	}
	answer := c.response(leases, out)
	c.recordDelivery(leases, out, answer)
	return &wire.PendingResponse{Ready: func() bool { return true }, Answer: func(context.Context) (wire.Message, error) { return answer, nil }}
}

// watch waits until a record can be claimed, for at most coord.MaxLongPoll, and leases nothing.
func (c *claims) watch(ctx context.Context) error {
	c.q.mu.Lock()
	defer c.q.mu.Unlock()
	_, _, err := c.await(ctx, &rq.Claim{Max: 1, Began: c.q.now(), Deadline: c.q.now() + coord.MaxLongPoll})
	return err
}

// checkServing returns an error if claims must go to the next coordinator. The caller must hold q.mu.
func (c *claims) checkServing() error {
	if err := c.q.own.Err(); err != nil || !c.q.own.Draining() {
		return err
	}
	return coord.ErrNotCoordinator
}

// decide starts the reads and recalls that the dispatcher requests for a claim. It returns the step that follows them,
// which is Deliver, Wait or GiveUp, and the time of the decision. The caller must hold q.mu.
func (c *claims) decide(claim *rq.Claim) (rq.Step, time.Duration) {
	c.q.used = time.Now()
	c.inbox.start()
	for in := c.q.conditions(); ; {
		switch step := c.q.dispatcher.Next(claim, in); step.Action {
		case rq.Read:
			c.reader.startOrInterrupt()
		case rq.Recall:
			c.recaller.start(step.Limit)
		default:
			return step, in.Now
		}
	}
}

// await waits until a claim may lease records or has given up, and returns that step and its time. The caller must hold
// q.mu, which is released during the waits.
func (c *claims) await(ctx context.Context, claim *rq.Claim) (rq.Step, time.Duration, error) {
	for {
		if err := c.checkServing(); err != nil {
			return rq.Step{}, 0, err
		}
		step, now := c.decide(claim)
		if step.Action != rq.Wait {
			c.q.dispatcher.NoteClaimResult(now, step.Err)
			return step, now, readFailure(step.Err)
		}
		if err := c.q.awaitChange(ctx, step.WakeAt-now); err != nil {
			return rq.Step{}, 0, err
		}
	}
}

// awaitLeases waits for records, leases them, and returns those payloads that were prefetched. If the claim has given up
// or must be repeated, it returns no leases, and the response that says so.
func (c *claims) awaitLeases(ctx context.Context, r *claimRequest) ([]rq.Lease, []*quirev1.QueueRecord, *quirev1.ClaimResponse, error) {
	c.q.mu.Lock()
	defer c.q.mu.Unlock()
	step, now, err := c.await(ctx, &r.Claim)
	if step.Action != rq.Deliver {
		return nil, nil, &quirev1.ClaimResponse{ClaimAgain: step.Again}, err
	}
	leases, needed := c.fitLeases(r.m, c.lease(r, now, c.responseSizeLimiter()))
	if needed > 0 {
		return nil, nil, &quirev1.ClaimResponse{NeededBytes: needed}, nil
	}
	out := c.takePayloads(r, leases)
	if len(leases) == 0 {
		return nil, nil, &quirev1.ClaimResponse{}, nil
	}
	c.undelivered[r] = leases
	return leases, out, nil, nil
}

// undoUndelivered takes back the leases of the claims that have yet to respond, before the leases are handed over. The next
// coordinator would otherwise wait for them to expire, and count attempts that no consumer has made. The caller must hold q.mu.
func (c *claims) undoUndelivered() {
	for _, leases := range c.undelivered {
		c.q.state.Undo(leases)
	}
}

// seeConsumer notes that the consumer named in a claim request is active, and returns its ID. The caller must
// hold q.mu.
func (c *claims) seeConsumer(m *quirev1.ClaimRequest) rq.ConsumerID {
	return c.q.state.SeeConsumer(c.q.now(), cmp.Or(m.Consumer, "unnamed"))
}

// lease leases records for r, up to the first one that does not fit. The caller must hold q.mu.
func (c *claims) lease(r *claimRequest, now time.Duration, fits func(keyindex.Place) bool) []rq.Lease {
	return c.q.state.ClaimFor(r.Consumer, now, r.Max, r.lease, fits)
}

// takePayloads removes the payloads of the records that r has leased from the prefetch buffer. A
// payload is nil if it was not buffered, as is always the case for a redelivery. The caller must hold q.mu.
func (c *claims) takePayloads(r *claimRequest, leases []rq.Lease) []*quirev1.QueueRecord {
	out := make([]*quirev1.QueueRecord, len(leases))
	for i, l := range leases {
		out[i] = c.q.prefetch.take(l.Place)
	}
	c.q.dispatcher.Leased(&r.Claim, len(leases))
	c.reader.readAhead()
	return out
}

// deliver builds a claim's response from the records that it has leased. It reads the payloads that were not
// prefetched, and confirms that this broker still owns the queue. Leases that do not make it into the response
// are undone and do not count as attempts. If the first record cannot be read, the response is empty; see
// postponeUnreadable.
func (c *claims) deliver(
	ctx context.Context, claim *claimRequest, leases []rq.Lease, out []*quirev1.QueueRecord,
) (*quirev1.ClaimResponse, error) {
	q, m := c.q, claim.m
	if trimmed := q.b.TrimFilter(q.topic); trimmed != nil {
		for i, l := range leases {
			if trimmed(l.Place) {
				out[i] = nil // discard the prefetched copy
			}
		}
	}
	var needed uint32
	var err error
	buffered := out
	if slices.Contains(out, nil) {
		places := make([]keyindex.Place, len(leases))
		for i, l := range leases {
			places[i] = l.Place
		}
		out, err = c.payloads.fillMissing(ctx, places, out, min(cmp.Or(int(m.MaxBytes), maxClaimBytes), maxClaimBytes))
		if isUnreadable(err) {
			c.postponeUnreadable(claim, leases, buffered, err)
			return &quirev1.ClaimResponse{}, nil
		}
		out, needed = c.fitRecords(m, len(leases), out)
	}
	answer := c.response(leases, out)
	if answer.NeededBytes = needed; err == nil && needed == 0 {
		err = c.confirm(ctx)
	}
	if err == nil && ctx.Err() != nil {
		err = coord.Canceled(ctx) // leave the records for a consumer that is still connected
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if delete(c.undelivered, claim); err == nil && q.own.IsLast() {
		err = coord.ErrNotCoordinator // see undoUndelivered
	}
	given := len(out)
	if err != nil {
		given = 0
	}
	if allowed := q.state.Redate(q.now(), leases[:given]); allowed < given {
		given, out = allowed, out[:allowed]
		answer = c.response(leases, out)
	}
	if given < len(leases) {
		c.giveBack(leases[given:], buffered[given:])
	}
	for i, r := range out[:given] {
		if r == nil {
			c.payloads.dropMissing(leases[i].Place)
		}
	}
	if err != nil {
		return nil, err
	}
	c.recordDelivery(leases, out, answer)
	return answer, nil
}

// confirm checks that this broker still owns the queue. If the queue has limits, it stores the state instead, so that the
// next coordinator counts the new leases.
func (c *claims) confirm(ctx context.Context) error {
	q := c.q
	q.mu.Lock()
	limited := q.state.IsLimited()
	q.mu.Unlock()
	if !limited {
		return q.own.ConfirmOwnership(ctx)
	}
	err := q.saveAfter(ctx, func() error { return nil })
	if status.CodeOf(err) == status.Unknown { // the claim has delivered nothing, so it is safe to retry
		return coord.ErrNotCoordinator
	}
	return err
}

// postponeUnreadable ends the leases of a claim whose first record has failed with cause. It sets that record aside, and
// any others that are known to be unreadable.
func (c *claims) postponeUnreadable(claim *claimRequest, leases []rq.Lease, buffered []*quirev1.QueueRecord, cause error) {
	q := c.q
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(c.undelivered, claim)
	for i, l := range leases {
		if buffered[i] == nil && c.payloads.outages.postpone(l.Place, cause, q.state.MarkReadable) {
			q.state.SetAside(l)
		}
		cause = nil
	}
	c.giveBack(leases, buffered)
}

// giveBack undoes leases, and returns the payloads that the claim has taken to the prefetch buffer. The caller must hold q.mu.
func (c *claims) giveBack(leases []rq.Lease, buffered []*quirev1.QueueRecord) {
	q := c.q
	q.state.Undo(leases)
	q.own.MarkUnsaved() // a write in the meantime may have stored the attempts
	for i, r := range buffered {
		if r != nil && r.Receipt == "" && q.state.Has(leases[i].Place) && !q.prefetch.full() {
			q.prefetch.adopt(leases[i].Place, r)
		}
	}
	q.notify()
}

func (c *claims) response(leases []rq.Lease, out []*quirev1.QueueRecord) *quirev1.ClaimResponse {
	answer := &quirev1.ClaimResponse{Records: make([]*quirev1.QueueRecord, 0, len(out))}
	for i, r := range out {
		if r != nil {
			r.Receipt, r.Attempt, r.Id = c.q.receipts.encode(leases[i]), leases[i].Attempt, c.q.recordID(leases[i].Place, r)
			r.Errors = nil // a copy from a run has only the earlier ones
			r.MaxAttempts, r.LastAttempt = leases[i].MaxAttempts, leases[i].Last
			answer.Records = append(answer.Records, r)
		}
	}
	return answer
}

// recordDelivery updates the metrics after a delivery and marks the state unsaved. The caller must hold q.mu.
func (c *claims) recordDelivery(leases []rq.Lease, out []*quirev1.QueueRecord, answer *quirev1.ClaimResponse) {
	for i, r := range out {
		if r != nil {
			c.q.state.NoteAppendTime(leases[i].Place, ident.Timestamp(r.AppendTimeUs))
		}
	}
	c.q.own.MarkUnsaved()
	c.sharder.measure(leases, out)
	c.q.svc.claimed().Add(float64(len(answer.Records)))
}

// readFailure wraps an Unavailable error from reading the queue's topic, so that the client sees that cause when its
// claim times out, and not that the queue has no coordinator. It returns other errors unchanged.
func readFailure(err error) error {
	if status.CodeOf(err) != status.Unavailable {
		return err
	}
	if status.ReasonOf(err) == status.ReasonBucketUnavailable {
		return status.NewReason(status.ReasonQueueBucketUnavailable, "the queue cannot read its topic: %w", err)
	}
	return status.NewReason(status.ReasonQueueReadFailed, "the queue cannot read its topic: %w", err)
}

// IsReadFailure reports whether a claim has failed because the queue cannot read its topic.
func IsReadFailure(err error) bool {
	reason := status.ReasonOf(err)
	return reason == status.ReasonQueueReadFailed || reason == status.ReasonQueueBucketUnavailable
}
