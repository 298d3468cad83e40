package kafka

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

const (
	// maxLanePieces is how many of a producer's last batches a partition recognizes when they are resent.
	maxLanePieces = 64
	// maxLaneBytes keeps one producer from filling the replication backlog of a partition.
	maxLaneBytes = 8 << 20

	// quorumTimeout is how long a lane resends a batch whose outcome is unknown. maxLaneTimeout is the longest that it
	// resends one for any reason. Both count from the lane's last stored batch.
	quorumTimeout, maxLaneTimeout = 10 * time.Second, time.Minute
	// unnumberedInterval is how long a lane sends batches without numbers after the partition had no room for its ID.
	unnumberedInterval = time.Minute
)

var resendBackoff = backoff.Policy{Min: 2 * time.Millisecond, Max: 100 * time.Millisecond}

var errBlocked = sentinel.New(status.Unavailable, "an earlier batch for this partition must be retried first")

// lane stores the batches that one producer sends to one partition on one connection, in order and once. It is a pure core;
// its driver is lanes.
//
// Several batches are in flight, and the partition may reject any of them, for example because its replication backlog is
// full. Passing that rejection on would let the later batches overtake, and a producer with acks=0 would never see it. So the
// lane resends: it awaits the outcomes of all batches in flight, backs off, and starts again at the first that is not stored.
//
// Sequence numbers keep a batch from being stored before its predecessor, or twice. An idempotent producer supplies them. For
// any other, the lane numbers the batches itself, under a random ID. A partition lets an unknown producer start anywhere, so
// a batch that follows one without an outcome is marked as pipelined, and cannot be the first. If there is no memory for the
// lane's ID, it sends one batch at a time, and does not resend one that may have been stored.
type lane struct {
	// queue holds the batches without a final outcome in order, and those that are stored but follow one of them.
	queue         []*laneBatch
	pieces, bytes int
	// inFlight counts the attempts without an outcome, and window limits them. failed is set if an attempt has failed since
	// the lane last started again.
	inFlight, window int
	failed           bool

	// progress is when the lane last completed a batch, or else received its first.
	progress time.Time
	delay    time.Duration
	resumeAt time.Time

	// numbering is nil if the lane never numbers batches.
	numbering *numbering
}

// numbering is the identity under which a lane numbers the batches of a producer that is not idempotent.
type numbering struct {
	id int64
	// next is the sequence number of the first batch in the queue.
	next int32
	// pausedUntil is not zero while batches are sent without numbers.
	pausedUntil time.Time
}

// laneBatch is a batch in a lane.
type laneBatch struct {
	api.KafkaBatch
	records, bytes int
	// timeout is how long the client waits for a partition that is overloaded. silent is set for acks=0.
	timeout time.Duration
	silent  bool

	// ambiguous is set if an attempt has failed, but may have been stored or may still be.
	ambiguous bool
	state     attemptState
	attempts  int
	// result is the outcome of the last attempt, and finally that of the batch.
	result api.KafkaAppended

	// The remaining fields belong to the driver.
	target appender
	done   func(api.KafkaAppended)
}

type attemptState uint8

const (
	unsent attemptState = iota
	sent
	finished
)

func (b *laneBatch) stored() bool { return b.state == finished && b.result.Err == nil }

// resendTimeout returns how long the batch is resent while it fails with a transient error. A client that gets responses
// can try another node or report the error, so it waits only for what a resend will probably overcome. The broker has
// already waited for a leader when it reports that there is none.
func (b *laneBatch) resendTimeout(err error) time.Duration {
	switch code := status.CodeOf(err); {
	case b.silent:
		return maxLaneTimeout
	case code == status.Overloaded:
		return min(max(b.timeout, quorumTimeout), maxLaneTimeout)
	case code == status.Unknown, code == status.NoQuorum:
		return quorumTimeout
	}
	return 0
}

func newLane(n *numbering) lane { return lane{window: maxLanePieces, numbering: n} }

func (l *lane) numbers() bool { return l.numbering != nil && l.numbering.pausedUntil.IsZero() }

// deduplicates reports whether the partition checks the sequence number of b.
func (l *lane) deduplicates(b *laneBatch) bool { return b.ProducerID >= 0 || l.numbers() }

// hasRoom reports whether b may be added.
func (l *lane) hasRoom(b *laneBatch) bool {
	return len(l.queue) == 0 || l.pieces+len(b.Pieces) <= maxLanePieces && l.bytes+b.bytes <= maxLaneBytes
}

func (l *lane) add(b *laneBatch, now time.Time) {
	if len(l.queue) == 0 {
		l.progress = now
	}
	l.queue, l.pieces, l.bytes = append(l.queue, b), l.pieces+len(b.Pieces), l.bytes+b.bytes
}

// sendable returns the index of the batch to send from resumeAt on, or -1 if the lane must await an outcome or a batch.
func (l *lane) sendable() int {
	i := slices.IndexFunc(l.queue, func(b *laneBatch) bool { return b.state == unsent })
	if i < 0 || l.failed || l.inFlight >= l.window || i > 0 && !l.deduplicates(l.queue[i]) {
		return -1
	}
	return i
}

// next starts an attempt, and returns its batch and the form in which to send it. It returns nil if none is due.
func (l *lane) next(now time.Time) (*laneBatch, api.KafkaBatch) {
	i := l.sendable()
	if i < 0 || now.Before(l.resumeAt) {
		return nil, api.KafkaBatch{}
	}
	b := l.queue[i]
	b.state, b.attempts, b.Pipelined = sent, b.attempts+1, i > 0
	l.inFlight++
	attempt := b.KafkaBatch
	if l.numbers() {
		attempt.Numbered, attempt.ProducerID, attempt.Sequence = true, l.numbering.id, l.numbering.next
		for _, earlier := range l.queue[:i] {
			attempt.Sequence = advanceSequence(attempt.Sequence, earlier.records)
		}
	}
	return b, attempt
}

// advanceSequence adds to a sequence number. Kafka's start again at 0 after the highest int32.
func advanceSequence(sequence int32, records int) int32 {
	return int32((uint32(sequence) + uint32(records)) &^ (1 << 31))
}

// finish records the outcome of an attempt, and returns the batches whose outcomes are now final. If one of them has a
// transient error, the lane has given up, and its connection must submit nothing more to the partition. It does so at the
// first failure if stopping is set.
func (l *lane) finish(b *laneBatch, res api.KafkaAppended, now time.Time, stopping bool) (completed []*laneBatch) {
	b.state, b.result = finished, res
	l.inFlight--
	if res.Err != nil {
		l.failed = true
		b.ambiguous = b.ambiguous || status.Lookup(status.CodeOf(res.Err)).Outcome != status.NotApplied
	}
	for len(l.queue) > 0 && l.queue[0].stored() {
		completed = append(completed, l.popStored(now))
	}
	if !l.failed || l.inFlight > 0 {
		return completed
	}
	return append(completed, l.startAgain(now, stopping)...)
}

func (l *lane) pop(now time.Time) *laneBatch {
	b := l.queue[0]
	if l.queue[0], l.queue = nil, l.queue[1:]; len(l.queue) == 0 {
		l.queue = nil
	}
	l.pieces, l.bytes, l.progress, l.delay = l.pieces-len(b.Pieces), l.bytes-b.bytes, now, 0
	return b
}

func (l *lane) popStored(now time.Time) *laneBatch {
	b := l.pop(now)
	l.window = min(2*l.window, maxLanePieces)
	if n := l.numbering; l.numbers() {
		n.next = advanceSequence(n.next, b.records)
	} else if n != nil && !now.Before(n.pausedUntil) {
		n.pausedUntil = time.Time{}
	}
	return b
}

// startAgain decides how to continue after the first batch has failed and no attempt is in flight. The errors of the later
// batches are ignored, since they may follow from the first. It returns the batches that have finally failed.
func (l *lane) startAgain(now time.Time, stopping bool) (completed []*laneBatch) {
	first := l.queue[0]
	err := first.result.Err
	switch code := status.CodeOf(err); {
	case code == status.OutOfOrder && first.Pipelined:
		// It has arrived before its predecessor, or that was rejected.
	case code == status.OutOfOrder && l.numbers() && !first.ambiguous:
		l.renumber() // the topic was restored, and has an earlier state of the ID
	case code == status.LimitReached && l.numbers() && !first.ambiguous:
		l.renumber()
		l.numbering.pausedUntil = now.Add(unnumberedInterval)
	case !isTransient(err) && !first.ambiguous:
		completed = append(completed, l.pop(now))
		l.renumber()
	case stopping, !isTransient(err), first.ambiguous && !l.deduplicates(first), now.Sub(l.progress) >= first.resendTimeout(err):
		return l.giveUp(now)
	default:
		l.delay = resendBackoff.Next(l.delay)
		l.resumeAt = now.Add(l.delay)
	}
	l.failed, l.window = false, 1
	for _, b := range l.queue {
		if !b.stored() {
			b.state = unsent
		}
	}
	for len(l.queue) > 0 && l.queue[0].stored() { // an idempotent producer's retry may follow a rejected batch
		completed = append(completed, l.popStored(now))
	}
	return completed
}

// renumber takes a new ID, after the first batch has certainly not been stored under the old one. The later batches then
// cannot be stored under it either, even if an attempt is still on its way.
func (l *lane) renumber() {
	if !l.numbers() {
		return
	}
	l.numbering.id++
	for _, b := range l.queue {
		b.ambiguous = false
	}
}

// giveUp fails the first batch and all later ones that are not known to be stored, with errors that clients retry.
func (l *lane) giveUp(now time.Time) (completed []*laneBatch) {
	if first := l.queue[0]; !isTransient(first.result.Err) {
		first.result.Err = status.New(status.Unknown, "an earlier attempt may have been stored, and the last one failed: %s", first.result.Err.Error())
	}
	for len(l.queue) > 0 {
		b := l.pop(now)
		if len(completed) > 0 && !b.stored() {
			b.result = api.KafkaAppended{Offset: -1, Err: errBlocked}
		}
		completed = append(completed, b)
	}
	l.failed = false
	return completed
}
