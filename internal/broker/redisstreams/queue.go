package redisstreams

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/status"
)

// Queue holds the waiting operations and the cached state of one stream. Operations that arrive while a write is in
// flight are applied together and written as one batch, which need not wait for that write (chain.go).
type Queue struct {
	store *Store
	topic string
	key   []byte

	mu      sync.Mutex
	waiting []Op
	running bool
	used    time.Time
	// arrived, if not nil, is closed when an operation is submitted.
	arrived chan struct{}
	// readers has the wake-up channel of each blocked reader, and unfollow stops following the log for them.
	readers  map[chan<- struct{}]struct{}
	unfollow func()

	// The following fields belong to the goroutine that runs the queue.
	log     *logState
	state   redisstream.Stream
	history redisstream.History
	// loaded is cleared when the cached state may lag behind the log. hinted is set while the stream is being
	// replayed from the middle of the log, at the version that its newest record suggests
	// (redisstream.BaseHeader).
	loaded, hinted bool
	chain          chain
	// rewriting is set if some of the events being appended copy the stream so that its older records can be deleted.
	rewriting bool
	// size is the memory of this stream that is currently counted in Store.bytes.
	size int64
	// servedTurn is the version of the last redisstream.Turn event that this broker can ignore, because it
	// wrote the event itself or has already paused for it. A broker writes such an event to ask the others to
	// let it append next.
	servedTurn keyindex.Version
	// lastCheckpoint is when the stream's groups were last checkpointed. checkpointLogBytes is the value of the
	// topic's appended-bytes counter (logState.appended) at that time.
	lastCheckpoint     time.Time
	checkpointLogBytes uint64
}

func (q *Queue) name() streamName { return streamName{q.topic, string(q.key)} }

// Run runs operations until the queue is empty.
func (q *Queue) Run() {
	for q.runWaiting() {
	}
}

// RunOnce runs the waiting operations on the calling goroutine and leaves later ones to a new goroutine. If the
// stream's commits are slow, it leaves them all to that one, so that the caller can submit more meanwhile.
func (q *Queue) RunOnce() {
	if !q.chain.window.Fast() || q.runWaiting() {
		go q.Run()
	}
}

// contentionTimeout is how long operations are retried while other brokers change the stream. The last attempt may
// take as long again.
const contentionTimeout = 10 * time.Second

// runWaiting runs the waiting operations and reports whether more have arrived since.
func (q *Queue) runWaiting() (more bool) {
	until := time.Now().Add(contentionTimeout)
	q.mu.Lock()
	ops := q.waiting
	q.waiting = nil
	q.mu.Unlock()
	for len(ops) > 0 {
		results, err := q.round(ops, until)
		chained := len(q.chain.inFlight) > 0
		if chained {
			complete(ops, results, err)
			q.chain.drain()
		}
		q.account()
		if err == nil {
			q.scheduleRewrite()
		}
		if !chained {
			complete(ops, results, err)
		}
		ops = ops[len(results):]
	}
	q.mu.Lock()
	more = len(q.waiting) > 0
	q.running, q.used = more, time.Now()
	q.mu.Unlock()
	if !more {
		q.store.release(q)
	}
	return more
}

// result is the tentative outcome of one operation. It becomes final once the log confirms the state that the
// operation ran against.
type result struct {
	changed bool
	err     error
}

// complete finishes the operations that have a result. An error replaces all results.
func complete(ops []Op, results []result, err error) {
	for i, r := range results {
		if err != nil {
			r = result{err: err}
		}
		ops[i].Done(r.changed, r.err)
	}
}

// errContended reports that an operation was not applied. It is retryable.
var errContended = status.New(status.Overloaded, "other brokers kept changing the stream, and the command was not applied")

// round runs the first operations of ops, as many as fit into one log batch, and returns a result for each.
// These operations are then complete; a returned error applies to all of them.
//
// The operations run against the state in memory, which may be stale. The log then confirms the result: writes
// are appended on the condition that the stream has not changed, and reads compare versions. If the state was
// stale, it is brought up to date and the operations run again. Retries stop at the given deadline.
func (q *Queue) round(ops []Op, until time.Time) ([]result, error) {
	ctx, cancel := context.WithDeadline(context.Background(), until.Add(contentionTimeout))
	defer cancel()
	// floor is a version that the stream had in the log at some time after these operations arrived. Cached
	// state at that version or later is fresh enough for reads, even if other brokers have appended more since.
	var floor keyindex.Version
	for stale, lostRaces := false, 0; ; stale = true {
		if err := q.load(ctx, stale); err != nil {
			q.wakeReaders() // blocked readers may have missed an entry, so make them read again
			return make([]result, len(ops)), err
		}
		q.rewriting = false
		results, events, outdated := q.apply(ctx, ops)
		switch {
		case outdated:
			q.reset()
		case len(events) > 0 && q.mustYield():
			q.state.Rollback()
			q.yield(ctx)
		case len(events) > 0:
			// Later operations may follow at once if none is left before them, and no other broker has just written.
			err := q.chain.append(&link{ops: ops[:len(results)], events: events}, !stale && len(results) == len(ops))
			switch code := status.CodeOf(err); {
			case err == nil:
				return results, nil
			case len(results) > 1 && (code == status.BatchTooLarge || code == status.RecordTooLarge),
				len(results) > 1 && code == status.DiskFull && slices.ContainsFunc(events, isNotEntry):
				ops = ops[:len(results)/2] // bisect, so that only the operations that do not fit fail
				continue
			case code != status.ConditionFailed:
				q.loaded = false
				return results, err
			}
			if lostRaces++; lostRaces >= maxLostRaces {
				q.requestTurn()
			}
		case floor != keyindex.Version{} && q.history.Version.Compare(floor) >= 0:
			return results, nil
		default:
			var current bool
			var err error
			if floor, current, err = q.current(ctx); err != nil {
				q.wakeReaders()
			}
			if current || err != nil {
				return results, err
			}
		}
		if q.loaded = false; stale && time.Now().After(until) {
			return results, errContended
		}
	}
}

// maxEvents and maxEventBytes limit the number and size of the stream events that are appended as one log
// batch.
const (
	maxEvents     = 4096
	maxEventBytes = 4 << 20
)

// apply runs operations against the stream's cached state until their events fill a log batch. It returns
// outdated as true if that state refers to records that have been trimmed from the log or are unavailable.
func (q *Queue) apply(ctx context.Context, ops []Op) (results []result, events []redisstream.Event, outdated bool) {
	n, start := min(len(ops), maxEvents), q.state.Savepoint()
	t := &Txn{Stream: &q.state, Now: int64(q.store.broker.Now()) / 1_000, ctx: ctx, queue: q, events: make([]redisstream.Event, 0, n)}
	if q.history.Waiting && !q.state.Exists {
		// Another broker's request to append next was written after the stream's deletion. Delete the key again,
		// so that it does not appear to exist.
		t.Emit(redisstream.Drop())
	}
	results = make([]result, 0, n)
	for size := 0; len(results) < n && len(t.events) < maxEvents && size < maxEventBytes; {
		before := len(t.events)
		t.Fault = nil
		ops[len(results)].Run(t)
		if status.CodeOf(t.Fault) == status.Unavailable { // errOutdated, or a read that may succeed after a failover
			return append(results, result{}), nil, true
		}
		if t.Fault != nil && len(t.events) > before {
			// Events can only be rolled back together, so the earlier operations run again without this one.
			if q.state.RollbackTo(start); len(results) > 0 {
				return q.apply(ctx, ops[:len(results)])
			}
			return append(results, result{err: t.Fault}), nil, false
		}
		size += sizeOf(t.events[before:])
		results = append(results, result{len(t.events) > before, t.Fault})
	}
	return results, t.events, false
}

func isNotEntry(e redisstream.Event) bool { return e.Name != "" }

func sizeOf(events []redisstream.Event) (size int) {
	for i := range events {
		size += events[i].Size()
	}
	return size
}

// OrderedOp is a client's Op, which may run against events that are not committed yet. It is notified before it
// commits, as soon as its order in the log is fixed.
type OrderedOp interface {
	// Accepted is called before Done, once the operation's events are ordered in the log but not yet committed.
	// It is called only on the leader of a topic with one range. It must not block.
	Accepted()
}
