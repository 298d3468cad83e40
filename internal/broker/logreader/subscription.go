package logreader

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/status"
)

const (
	// maxQueue is the default and maximum backlog of a subscriber, in records, before its overflow policy
	// applies.
	maxQueue = 10_000
	// pushBytes is the approximate maximum size of one delivery.
	pushBytes = 1 << 20
	// maxUnreservedBytes is the size of the largest delivery that needs no memory reservation.
	maxUnreservedBytes = 64 << 10
)

// Subscription pushes a topic to one reader, with credit-based flow control. The reader's backlog is not
// buffered in memory: it is simply the part of the log after the cursor. If the backlog exceeds its limit while
// the reader has no credit, the overflow policy applies.
type Subscription struct {
	l           *Log
	filter      Filter
	overflow    Overflow
	maxBacklog  uint64
	memory      Reserver
	compression batch.Compression

	// The following fields are accessed only by the goroutine that calls Next.
	at     cursors.Cursor
	gap    *Gap
	mirror *mirror
	// stalled is set when the subscriber runs out of flow-control credit, and cleared once its backlog has been
	// checked against the limit.
	stalled bool
	// dropped describes the records that the OverflowDropNewest policy has decided to skip once the subscriber
	// reaches them.
	dropped *pendingSkip
	// current is set once the range leaders have confirmed the end of the topic during this subscription.
	current bool

	mu      sync.Mutex
	records int64
	bytes   int64
	granted chan struct{}

	closeOnce sync.Once
	closed    chan struct{}
}

// pendingSkip describes backlog that a slow subscriber will skip. The subscriber first receives a set number of
// further records, and its cursor then jumps ahead.
type pendingSkip struct {
	after uint64
	to    cursors.Cursor
}

// Subscribe creates a subscription. Nothing is delivered before the first Grant. It returns the same errors as
// Fetch.
func (l *Log) Subscribe(ctx context.Context, req SubscribeRequest) (*Subscription, error) {
	if err := req.Filter.check(); err != nil {
		return nil, err
	}
	if req.Overflow > OverflowDisconnect {
		return nil, status.New(status.InvalidArgument, "unknown overflow policy: %d", req.Overflow)
	}
	at, gap, err := l.locator.resolve(ctx, req.Start)
	if err != nil {
		return nil, err
	}
	mirror, err := l.newMirror(ctx, req.Mirror)
	if err != nil {
		return nil, err
	}
	return &Subscription{
		mirror: mirror,
		l:      l, filter: req.Filter, overflow: req.Overflow, maxBacklog: uint64(clampLimit(req.QueueRecords, maxQueue)),
		memory: req.Memory, compression: req.Compression, at: at, gap: gap, granted: make(chan struct{}, 1), closed: make(chan struct{}),
	}, nil
}

// Grant adds flow-control credit for the given number of records and bytes. It never blocks.
func (s *Subscription) Grant(records, bytes uint64) {
	const most = 1 << 40
	s.mu.Lock()
	s.records = min(s.records+int64(min(records, most)), most)
	s.bytes = min(s.bytes+int64(min(bytes, most)), most)
	s.mu.Unlock()
	select {
	case s.granted <- struct{}{}:
	default:
	}
}

// credit returns the limits for the next delivery, or zero if the credit is exhausted.
func (s *Subscription) credit() readLimits {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.records <= 0 || s.bytes <= 0 {
		return readLimits{}
	}
	return readLimits{int(min(s.records, maxFetchRecords)), int(min(s.bytes, pushBytes)), s.compression}
}

// spend deducts a delivery from the credit. Batches are delivered whole, so the byte credit may go negative.
func (s *Subscription) spend(records, bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records -= int64(records)
	s.bytes -= int64(bytes)
}

// Next waits until there are both records and credit, and returns the next delivery. It must not be called
// concurrently. The errors include canceled if ctx is done or the subscription is closed, slow_consumer under
// OverflowDisconnect, and cursor_topic_gone if the topic is deleted.
func (s *Subscription) Next(ctx context.Context) (Delivery, error) {
	for {
		changed := s.l.Notifier.Watch()
		room := s.credit()
		if room.records == 0 {
			if err := s.onStall(); err != nil {
				return Delivery{}, err
			}
		} else {
			d, more, err := s.push(ctx, room)
			if len(d.Slices) > 0 || d.Gap != nil || err != nil {
				return d, err
			}
			if more && ctx.Err() == nil {
				continue
			}
		}
		if err := s.l.prepareToWait(ctx, &s.at); err != nil {
			return Delivery{}, err
		}
		select {
		case <-changed:
		case <-s.granted:
		case <-ctx.Done():
			return Delivery{}, status.New(status.Canceled, "the subscription was canceled: %w", ctx.Err())
		case <-s.closed:
			return Delivery{}, status.New(status.Canceled, "the subscription was closed")
		case <-s.l.host.Done():
			return Delivery{}, s.l.host.Closed()
		}
	}
}

// onStall records that the reader has no credit. Under OverflowDisconnect it returns slow_consumer if the
// backlog is over its limit.
func (s *Subscription) onStall() error {
	if err := s.l.topic.Err(); err != nil {
		return err
	}
	s.stalled = true
	if s.overflow == OverflowDisconnect && s.backlog() > s.maxBacklog {
		return status.New(status.SlowConsumer, "the subscriber fell more than %d records behind", s.maxBacklog)
	}
	return nil
}

// backlog estimates the records that the subscriber could read now. It is not slow because a Kafka transaction is open.
func (s *Subscription) backlog() uint64 {
	if n := s.l.countUnread(s.at); n <= s.maxBacklog || !s.l.hasTransactions() {
		return n
	}
	end, err := s.l.locator.stableEnd()
	if err != nil {
		return 0 // the next stall checks again
	}
	unread := s.l.countUnreadUser(s.at).Records
	return unread - min(unread, s.l.countUnreadUser(end.Share(s.at.KeyRanges())).Records)
}

// push reads one delivery within the given limits. If a filter rejected everything that was scanned but the log
// has more, the delivery is empty and more is true.
func (s *Subscription) push(ctx context.Context, room readLimits) (d Delivery, more bool, err error) {
	began := time.Now()
	s.l.topic.Refresh() // a replacement may have removed records that a cache still holds
	s.applyOverflowPolicy()
	if s.dropped != nil {
		if s.dropped.after > 0 {
			room.records = int(min(uint64(room.records), s.dropped.after))
		} else {
			s.skipTo(s.dropped.to)
			s.dropped = nil
		}
	}
	st, reserved, err := s.readReserved(ctx, room)
	if err != nil {
		return Delivery{}, false, err
	}
	s.at = st.next
	if s.dropped != nil {
		s.dropped.after -= min(s.dropped.after, st.advanced)
	}
	// The mirror is checked after the read, so that its gap precedes all records that were written after the removal.
	st.gap = cmp.Or(s.gap.merge(st.gap), s.mirror.removed(ctx, s.l))
	if st.records == 0 && st.gap == nil {
		return Delivery{}, !st.atEnd && !st.unconfirmed && st.scanned > 0, nil
	}
	s.gap = nil
	s.spend(st.records, st.bytes)
	s.l.metrics.Fetch.Observe(time.Since(began).Seconds())
	d = s.l.delivery(&st)
	d.Reserved = reserved
	return d, false, nil
}

// readReserved reads at the cursor, and reserves memory for the result if it is large. Its size is only known after
// the read. If that much is not available, readReserved discards the result, waits for the memory and reads again, so
// that a waiting subscription holds no records.
func (s *Subscription) readReserved(ctx context.Context, room readLimits) (st readResult, reserved int, err error) {
	for {
		st, err = s.l.readConfirmed(ctx, s.at, room, s.filter, &s.current)
		if err != nil || s.memory == nil || st.bytes <= maxUnreservedBytes {
			if reserved > 0 {
				s.memory.Release(reserved)
			}
			return st, 0, err
		}
		if reserved > 0 {
			return st, reserved, nil
		}
		if reserved = st.bytes; s.memory.TryReserve(reserved) {
			return st, reserved, nil
		}
		(&Delivery{memory: st.memory}).Release()
		st, room.bytes = readResult{}, min(room.bytes, reserved)
		if err := s.memory.Reserve(ctx, reserved); err != nil {
			return st, 0, err
		}
	}
}

// applyOverflowPolicy drops excess backlog when a stalled reader gets credit again.
func (s *Subscription) applyOverflowPolicy() {
	if !s.stalled {
		return
	}
	s.stalled = false
	if s.overflow == OverflowBlock || s.backlog() <= s.maxBacklog {
		return
	}
	end, err := s.l.locator.stableEnd()
	if err != nil {
		return
	}
	switch s.overflow {
	case OverflowDropOldest:
		s.skipTo(s.l.locator.newest(end, s.maxBacklog))
	case OverflowDropNewest:
		if s.dropped == nil {
			s.dropped = &pendingSkip{after: s.maxBacklog}
		}
		s.dropped.to = end
	}
}

// skipTo advances the cursor and records the skipped records as an overflow gap.
func (s *Subscription) skipTo(to cursors.Cursor) {
	to = to.Later(s.at) // the reader may be up to date in some ranges
	if s.l.countUnread(s.at) <= s.l.countUnread(to) {
		return
	}
	to.Gaps = s.at.Gaps
	before, after := s.l.countUnreadUser(s.at), s.l.countUnreadUser(to)
	skipped := before.Records - min(before.Records, after.Records)
	s.gap = s.gap.merge(&Gap{Reason: GapOverflow, Records: skipped, Known: !before.Estimated && !after.Estimated})
	s.at = to
}

// Close ends the subscription; Next then returns canceled. It is idempotent.
func (s *Subscription) Close() { s.closeOnce.Do(func() { close(s.closed) }) }
