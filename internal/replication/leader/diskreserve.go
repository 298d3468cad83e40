package leader

import (
	"time"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

// This file decides which appends may use the reserve of a full disk (D6). Every batch passes admit, which assigns its
// priority. The replicas then enforce that priority too, because the leader's view of their disks is slightly out of date.

const (
	// stallTimeout is how long an append waits for replicas with full disks before its segment is rolled.
	stallTimeout = 500 * time.Millisecond
	// maxCompactionWait is how long a delete waits for compaction to regain the reserve.
	maxCompactionWait = AppendTimeout * 4 / 5
)

var errCompactionFirst = status.New(status.DiskFull,
	"the disk is full, and compaction needs the rest of its reserve to free the keys deleted so far: retry in a moment")

// admit returns the priority of a batch that is about to be appended, or an error if the disks have no space for it.
func (r *Leader) admit(b []byte, p *pending) (batch.Priority, error) {
	if r.cfg.Disk == nil {
		return batch.Ordinary, nil
	}
	if p.a.acked {
		return batch.Incidental, nil // the client has its acknowledgement, so the append must wait for space
	}
	priority, need := r.priorityOf(b, p), int64(len(b))
	if priority == batch.Compacting && p.a.Internal {
		// A partly copied segment frees nothing, so compaction continues only if all of it fits.
		need = max(need, r.nextCopyBytes())
	}
	if err := r.cfg.Disk.Check(priority, need); err != nil {
		r.cfg.Env.Limit("disk_full")
		return priority, err
	}
	if priority == batch.Freeing && !p.a.Internal && r.starvesCompaction(need) {
		return priority, errCompactionFirst
	}
	if priority == batch.Compacting {
		r.noteCopyFits()
	}
	r.disk.mayStall = r.disk.mayStall || priority < batch.Freeing
	if !p.a.Internal && priority != batch.Essential {
		r.disk.pass.written += uint64(len(b))
	}
	return priority, nil
}

// priorityOf returns the priority of batch b, which was built for p.
func (r *Leader) priorityOf(b []byte, p *pending) batch.Priority {
	if p.a.Kind == AppendKeyOps {
		lowest := batch.Freeing
		for i, n := 0, 0; i < len(p.res.Keys) && lowest > batch.Ordinary; i += n {
			if n = GroupLen(p.a.Ops[i:]); n > 1 || p.res.Keys[i].Stored > 0 && p.res.Keys[i].Found {
				lowest = min(lowest, r.groupPriority(p.a.Ops[i:i+n]))
			}
		}
		return lowest
	}
	if p.a.Done != nil && !p.a.Internal {
		return max(p.a.Priority, r.recordsPriority(b))
	}
	switch h, _ := batch.ParseHeader(b); {
	case h.Kind == batch.Control:
		return batch.Essential
	case h.Kind == batch.Restated:
		return max(batch.Compacting, r.cfg.Disk.PutPriority())
	case p.a.Internal:
		return batch.Freeing // the broker's own data batches only delete keys
	}
	return batch.Ordinary // the effects of transactions
}

// recordsPriority returns the priority of a batch of records that was not built from key operations. Only a full disk makes it
// worthwhile to decode the batch, to find out whether it only deletes keys.
func (r *Leader) recordsPriority(b []byte) batch.Priority {
	put := r.cfg.Disk.PutPriority()
	if put == batch.Freeing || r.cfg.Disk.Check(batch.Ordinary, 0) == nil || !r.cfg.Env.Topic().ReadByKey() {
		return put
	}
	var in batch.Reader
	if in.Reset(b) != nil {
		return put
	}
	for in.Next() {
		if in.Record().Kind != batch.Tombstone {
			return put
		}
	}
	return batch.Freeing
}

// groupPriority returns the priority of a single key operation or of an atomic group. In a state store, a group that stores a value
// is ordinary, because it stores a transaction with the data of its effects. One that ends with a delete finishes a Kafka transaction instead.
func (r *Leader) groupPriority(ops []KeyWrite) batch.Priority {
	for i := range ops {
		switch ops[i].Change {
		case KeyDelete, KeyGet, KeyCheck:
		default:
			if put := r.cfg.Disk.PutPriority(); len(ops) == 1 || ops[len(ops)-1].Change == KeyDelete || put < batch.Freeing {
				return put
			}
			return batch.Ordinary
		}
	}
	return batch.Freeing
}

// mayUseReserve reports whether some part of an append may be accepted by a full disk. A touch may turn out to be a delete.
func (r *Leader) mayUseReserve(a *Append) bool {
	if r.cfg.Disk == nil {
		return false
	}
	for i, n := 0, 0; i < len(a.Ops); i += n {
		if n = GroupLen(a.Ops[i:]); r.groupPriority(a.Ops[i:i+n]) > batch.Ordinary || a.Ops[i].Change == KeyTouch {
			return true
		}
	}
	return a.Priority > batch.Ordinary || a.Kind == AppendFence || a.Kind == AppendBatch && r.recordsPriority(a.Batch) > batch.Ordinary
}

// checkSpace rejects an ordinary append before it is queued or forwarded, if the disks are full.
func (r *Leader) checkSpace(a *Append) error {
	if r.cfg.Disk == nil {
		return nil
	}
	if err := r.cfg.Disk.Check(batch.Ordinary, 0); err != nil && !r.mayUseReserve(a) {
		r.cfg.Env.Limit("disk_full")
		return err
	}
	return nil
}

// awaitCompaction retries deletes that have to wait for compaction, and reports whether it did. A batch of records from a client
// is rejected instead, because later ones could overtake it.
func (r *Leader) awaitCompaction(a *Append) bool {
	if a.Kind != AppendKeyOps && r.cfg.Disk.PutPriority() == batch.Ordinary || r.cfg.Env.Elapsed() >= a.Began.Add(maxCompactionWait) {
		return false
	}
	r.reroute(&pending{a: *a})
	return true
}

// splitByPriority handles key operations whose batch was not admitted. The operations of several clients share a batch, so a
// put must not make a delete fail. Only the leading operations of the same priority are completed: they are rejected with err
// if that priority has no space, and otherwise left for tryAppend to try on their own. KeyBatch then submits the others again. splitByPriority
// returns false if all operations have the same priority.
func (r *Leader) splitByPriority(a *Append, err error) bool {
	n := GroupLen(a.Ops)
	first := r.groupPriority(a.Ops[:n])
	for size := 0; n < len(a.Ops); n += size {
		if size = GroupLen(a.Ops[n:]); r.groupPriority(a.Ops[n:n+size]) != first {
			break
		}
	}
	switch {
	case n == len(a.Ops):
		return false
	case r.cfg.Disk.Check(first, 0) != nil:
		outcomes := make([]KeyOutcome, n)
		failAll(outcomes, err)
		r.complete(a, Result{Keys: outcomes}, nil)
		return true
	}
	if a.Ops, a.Records = a.Ops[:n], n; a.sequenced != nil {
		a.sequenced.records = a.sequenced.records[:n]
	}
	a.shortened = true
	return true
}

// retryWithReserve retries an append that the store rejected, if it may use the reserve, and reports whether it did. The store
// rejects everything that is queued after a batch that does not fit, whatever its priority.
func (r *Leader) retryWithReserve(p *pending) bool {
	if p.a.Done == nil || p.a.Internal || p.a.retriedForSpace || !r.mayUseReserve(&p.a) {
		return false
	}
	p.a.retriedForSpace = true
	r.reroute(p)
	return true
}

// beginSegment resets the state for a new open segment.
func (r *Leader) beginSegment() {
	r.disk.mayStall = false
	if r.cfg.Disk != nil {
		r.disk.segmentBytes = r.cfg.Disk.SegmentBytes()
	}
}

// RollIfLarge rolls the open segment if it has reached its size limit, which may have been lowered. Normally the next append
// does that, but on a full disk there is none, and retention deletes only sealed segments.
func (r *Leader) RollIfLarge() {
	if r.Serves() && r.log.Tail().Bytes >= r.snapshot.bytes+r.rollBytes() {
		r.RollSegment(Full)
	}
}

// unblockStalled rolls the open segment if its replicas have filled up while an ordinary append was in flight. A replica stores
// batches in order, so that append would block all later ones. The roll returns the uncommitted appends, which then go through
// admit again. It also lets a replica that has long been full and lags far behind take part in the next quorum.
func (r *Leader) unblockStalled() {
	if r.disk.mayStall && len(r.pending) > 0 && r.cfg.Disk.Stalled() && r.LogTime().Sub(r.pending[0].at) >= stallTimeout {
		r.RollSegment(Renew)
	}
}
