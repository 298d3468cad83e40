package leader

import (
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Append submits an append from a client of this node. It is appended at once or queued until there is a
// leader. If Append returns an error, the append had no effect and the caller must complete it.
func (r *Leader) Append(a Append) error {
	if r.ended != nil {
		return r.ended
	}
	if r.isStuckOutOfService(a.Began) {
		r.complete(&a, Result{}, ErrNoLeader)
		return nil
	}
	return r.submit(a)
}

// isStuckOutOfService reports whether this node is out of service and has committed nothing for a while. If its disk hangs,
// it never learns of its successor, so each new append would time out with an unknown outcome.
func (r *Leader) isStuckOutOfService(now quorum.Instant) bool {
	return len(r.pending) > 0 && now >= r.pending[0].a.Began.Add(time.Second) && !r.cfg.Env.Alive(r.cfg.Self.Store)
}

// AppendForwarded submits an append that another node forwarded. It returns ErrNotLeader unless this process is
// the leader or should become it.
func (r *Leader) AppendForwarded(a Append) error {
	if r.ended != nil || r.log.State() == quorum.Idle && r.LeaderStore() != r.cfg.Self.Store {
		return ErrNotLeader
	}
	return r.submit(a)
}

// ErrNotLeader rejects a request that only the range's leader can serve. The sending node looks up the leader
// again.
var ErrNotLeader = status.New(status.Unavailable, "this broker is not the leader of the range")

func (r *Leader) submit(a Append) error {
	if r.isStopped(&a) {
		return catalog.ErrReadOnly
	}
	a.AssignTo(r.cfg.KeyRange)
	if err := r.cfg.Env.Room(a.AppendedBytes()); err != nil {
		return err
	}
	if err := r.checkSpace(&a); err != nil {
		return err
	}
	if err := r.checkKeyMemory(&a); err != nil {
		return err
	}
	if r.open && !r.passesGate() {
		r.hold(a)
		return nil
	}
	if r.open && r.tryAppend(&a) {
		return nil
	}
	return r.enqueue(a)
}

// checkKeyMemory rejects a batch of records that adds a key while the key indexes are at their memory limit. Key
// operations such as puts and deletes are checked individually instead.
func (r *Leader) checkKeyMemory(a *Append) error {
	if r.keys == nil || a.Kind != AppendBatch {
		return nil
	}
	if err := r.cfg.Env.RoomForKeys(); err != nil && r.keys.addsKey(a.Batch) {
		return err
	}
	return nil
}

// tryAppend is the core of the write path. It either passes a to the log or arranges for its completion, and
// returns true. It returns false if the log is frozen or has no leader, and the caller must then queue a.
//
// The steps run under the range's lock, and none of them blocks:
//
//  1. Choose the log time, which never decreases, and write a snapshot of the
//     producer state if one is due.
//  2. Deduplicate by producer sequence number and by message ID.
//  3. Check the condition, if any. For key operations, build the batch.
//  4. Append the batch to the log, and apply it to the key index and the
//     producer state.
//  5. Ask for a roll if the segment is full.
//
// Step 4 updates the state before the batch is committed. That lets the next append be checked without waiting
// for replication, so even conditional writes to one key are pipelined. It has two consequences. First, a
// duplicate or a rejection may be based on uncommitted records, so its response waits in Leader.pending until
// those commit (I13). Second, if the log returns a batch uncommitted, for example after a roll, rollBack undoes
// its effects, and the batch and all responses after it go through tryAppend again in order.
func (r *Leader) tryAppend(a *Append) bool {
	tail := r.log.Tail()
	at := r.LogTime()
	if r.snapshot.due(&tail) {
		if err := r.writeSnapshot(at); err != nil {
			return r.handleAppendError(a, err)
		}
	}
	switch a.Kind {
	case AppendFence:
		return r.fence(a, at)
	case AppendKafka:
		return tryKafka(r, a, at)
	case AppendTxnStep:
		return tryTxnStep(r, a, at)
	case AppendDelivery:
		return r.tryDelivery(a, at)
	case AppendKeyOps:
		handled := r.tryKeyOps(a, at)
		if a.shortened {
			a.shortened = false
			handled = r.tryKeyOps(a, at)
		}
		return handled
	}
	if r.deduplicate(a, at) {
		return true
	}
	ids := r.assignIDs(a, at)
	a, dropped, answered := r.dropDuplicateMessages(a, at, ids)
	if answered {
		return true
	}
	if refused := r.checkAppendCondition(a, at); refused != nil {
		err := r.completeRead(pending{a: *a, err: refused}, false, at)
		return err == nil || r.handleAppendError(a, err)
	}
	// The result carries the version of the batch's last record.
	res := Result{Version: keyindex.Version{Epoch: r.log.Epoch(), Offset: r.log.Tail().End + ident.Offset(a.Records) - 1}}
	res.IDs, res.Dropped = ids, dropped
	b, err := r.batchInLogTime(a.Batch)
	if err != nil {
		return r.handleAppendError(a, InvalidBatch(err))
	}
	base, err := r.appendToLog(b, a.Records, at, pending{a: *a, at: at, res: res, needsQuorum: a.WantIDs})
	if err != nil {
		return r.handleAppendError(a, err)
	}
	if r.producers != nil { // nil while the producer state is being rebuilt from the log
		r.producers.Remember(a.messages, r.log.Epoch(), base, at)
		if a.sequenced != nil {
			r.recordSequences(&a.sequenced.fields, a.sequenced.records, base, at)
		}
	}
	r.afterAppend(a, at)
	return true
}

// afterAppend does the remaining bookkeeping after a client's batch has been appended to the log and recorded
// in the producer state.
func (r *Leader) afterAppend(a *Append, at ident.Timestamp) {
	if a.Accepted != nil {
		a.Accepted.Store(true)
	}
	if r.first == 0 {
		r.first = at
	}
	if r.producers == nil {
		return
	}
	// Check the deduplication window after storing the message IDs, so that a write which itself evicts older
	// IDs gets the warning too.
	r.pending[len(r.pending)-1].res.ShortWindow = r.shortWindow(a, at)
	if r.keys != nil {
		r.relieveKeyMemory(a)
	}
	if r.log.Tail().Bytes >= r.snapshot.bytes+r.rollBytes() {
		r.RollSegment(Full)
	}
}

// appendToLog passes a batch to the replicated log, tracks it as pending and applies it to the key index. It
// returns the batch's first offset.
func (r *Leader) appendToLog(b []byte, records int, at ident.Timestamp, p pending) (ident.Offset, error) {
	base := r.log.Tail().End
	p.token, p.base, p.end, p.batch = r.token+1, base, base+ident.Offset(records), b
	priority, err := r.admit(b, &p)
	if err != nil {
		return base, err
	}
	if err := r.log.AppendWithPriority(at, p.token, b, priority); err != nil {
		return base, err
	}
	r.token++
	r.addPending(&p)
	if r.keys != nil {
		if err := r.keys.append(r.cfg.Maps, b); err != nil {
			r.cfg.Env.Fault("failed to update the key index, rebuilding it from the log", err)
			r.reloadState()
		}
	}
	r.end = p.end
	return base, nil
}

// appendControl appends internal records as one control batch. Callers need not wait for it to commit, because
// anything that depends on it comes later in the log.
func (r *Leader) appendControl(at ident.Timestamp, p pending, records ...*batch.Record) error {
	b := batch.NewBuilder(batch.Options{Kind: batch.Control})
	for _, rec := range records {
		rec.Time = at
		if err := b.Add(rec); err != nil {
			return err
		}
	}
	p.at = at
	if _, err := r.appendToLog(b.Finish(), len(records), at, p); err != nil {
		return err
	}
	if r.producers == nil {
		return quorum.ErrFrozen // the producer state is being rebuilt from the log
	}
	return nil
}

// AppendInternal appends a batch generated by the broker, and calls done when it is committed or has failed.
// The range must be serving.
func (r *Leader) AppendInternal(b []byte, records int, done func(error)) error {
	at, tail := r.LogTime(), r.log.Tail()
	if r.snapshot.due(&tail) {
		if err := r.writeSnapshot(at); err != nil {
			return err
		}
	}
	if _, err := r.appendToLog(b, records, at, pending{a: r.internalAppend(done), at: at}); err != nil {
		return err
	}
	if r.log.Tail().Bytes >= r.rollBytes() {
		r.RollSegment(Full)
	}
	return nil
}

// handleAppendError completes an append that the log rejected and returns true. It returns false if the append
// should be queued instead.
func (r *Leader) handleAppendError(a *Append, err error) bool {
	switch {
	case errors.Is(err, quorum.ErrFrozen), errors.Is(err, quorum.ErrNotLeader):
		return false
	case errors.Is(err, quorum.ErrDiskFull):
		if r.retryWithReserve(&pending{a: *a}) {
			return true
		}
		err = r.diskFullError()
	case err == error(errCompactionFirst) && r.awaitCompaction(a):
		return true
	case status.CodeOf(err) == status.DiskFull && len(a.Ops) > 1:
		if r.splitByPriority(a, err) {
			return true
		}
	case errors.Is(err, quorum.ErrOverloaded):
		r.cfg.Env.Limit("uncommitted_bytes")
		err = status.New(status.Overloaded, "the range's replication backlog is full: %w", err)
	case errors.Is(err, quorum.ErrFailed):
		err = r.cfg.Env.Failure()
	}
	r.complete(a, Result{}, err)
	return true
}

// diskFullError returns the error for an append that the store rejected for lack of disk space or file
// descriptors.
func (r *Leader) diskFullError() error {
	if err := r.cfg.Env.Refusal(); status.CodeOf(err) == status.LimitReached {
		return err
	}
	return ErrDiskFull
}

// ErrDiskFull rejects an ordinary append for which the local disk has no space.
var ErrDiskFull = status.New(status.DiskFull, "not enough disk space for the append: delete, acknowledge or trim data to free some")

// enqueue queues an append and looks for a leader. It fails if the queue budget is exhausted.
func (r *Leader) enqueue(a Append) error {
	if !r.cfg.QueueBudget.tryAcquire(a.Size()) {
		r.cfg.Env.Limit("waiting_bytes")
		return status.New(status.Overloaded, "the range is opening a new segment, and too many writes are already waiting for it")
	}
	r.queue = append(r.queue, a)
	r.DispatchQueued()
	return nil
}

// QueueForRetry queues an append that an earlier leader did not apply. It is dispatched by the retry timer and
// not at once, because no new leader may have been elected yet.
func (r *Leader) QueueForRetry(a Append) error {
	switch {
	case r.ended != nil:
		return r.ended
	case r.cfg.Env.Elapsed() >= a.Began.Add(AppendTimeout):
		return ErrNoLeader
	}
	r.cfg.QueueBudget.add(a.Size())
	r.queue = append(r.queue, a)
	r.work.Retry = true
	return nil
}

// drainQueue removes and returns all queued appends.
func (r *Leader) drainQueue() []Append {
	waiting := r.queue
	r.queue, r.returned = nil, 0
	for i := range waiting {
		r.cfg.QueueBudget.add(-waiting[i].Size())
		waiting[i].AssignTo(r.cfg.KeyRange) // it may come from a parent
	}
	return waiting
}

// failQueued completes all queued appends with err.
func (r *Leader) failQueued(err error) {
	waiting := r.drainQueue()
	for i := range waiting {
		r.complete(&waiting[i], Result{}, err)
	}
}
