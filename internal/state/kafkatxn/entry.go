package kafkatxn

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// Entry is the state of a transactional ID (X1). An ID that does not exist has an Entry with only its Name.
//
// Each transition returns the next entry, which counts only once it has replaced the old one in a compare-and-set. If its Revision
// is unchanged, there is nothing to store. If it is decided, the caller must send the marker to all participants, and then store the
// result of Finish. A decided entry allows no other transition, so any number of nodes may do that at once.
type Entry struct {
	// Txn is the latest transaction, with the current epoch. Its Number is 0 before the first.
	Txn
	Phase Phase
	// Revision counts the transitions.
	Revision uint64
	Timeout  time.Duration
	// Started is when the latest transaction was opened, or 0 in the phase Empty. Updated is the time of the last transition.
	Started, Updated ident.Timestamp
	// Participants is sorted, and empty unless the entry is unfinished.
	Participants []Participant

	// conn is the ID of the producer's connection.
	conn uint64
	// previous is the instance that has asked for the current epoch and may repeat that request, or NoInstance.
	previous Instance
}

// Instance is a producer ID with one of its epochs.
type Instance struct {
	Producer int64
	Epoch    int16
}

// NoInstance is what a producer sends before it has an ID.
var NoInstance = Instance{-1, -1}

// lastEpoch is the highest epoch of a producer. The one above it remains for fencing that producer.
const lastEpoch = math.MaxInt16 - 1

// Env holds the cluster time and the catalog's timeline.
type Env struct {
	Now      ident.Timestamp
	Timeline uint64
}

// Exists reports whether the ID has been initialized.
func (e Entry) Exists() bool { return e.Revision > 0 }

// Instance returns the producer that owns the ID.
func (e Entry) Instance() Instance { return Instance{e.Producer, e.Epoch} }

// Decided reports whether the transaction has an outcome that some participant may still lack.
func (e Entry) Decided() bool { return e.Phase == PrepareCommit || e.Phase == PrepareAbort }

// Unfinished reports whether the transaction is open or decided. Such an entry must never expire (X7).
func (e Entry) Unfinished() bool { return e.Phase == Ongoing || e.Decided() }

// Deadline returns the time from which the open transaction is overdue.
func (e Entry) Deadline() ident.Timestamp { return e.Started.Add(e.Timeout) }

// Holds reports whether t is the entry's latest transaction. It ignores the epoch, which an abort may have raised.
func (e Entry) Holds(t Txn) bool {
	return e.Phase != Empty && e.Producer == t.Producer && e.Number == t.Number
}

func (e Entry) enter(p Phase, env Env) Entry {
	e.Phase, e.Revision, e.Updated = p, e.Revision+1, env.Now
	return e
}

// Init is a request for a new epoch.
type Init struct {
	// Caller's Instance is NoInstance for a new process. A producer that continues after an error names itself (KIP-360).
	Caller
	Timeout time.Duration
	// Fresh is an unused producer ID.
	Fresh int64
}

// Init fences the earlier instances of the producer (X2). If the result is decided, the caller must finish it and call Init again.
func (e Entry) Init(q Init, env Env) (Entry, error) {
	continues := q.Instance != NoInstance && e.Exists()
	repeated := continues && q.Instance == e.previous && e.Phase != Ongoing
	switch {
	case continues && e.Timeline != env.Timeline:
		return e, ErrRestored
	case continues && !repeated && q.Instance != e.Instance():
		return e, ErrFenced
	case e.Decided():
		return e, nil
	case e.Phase == Ongoing:
		e = e.Fence(env)
		e.previous = q.Instance // the abort must not fence the producer that has asked for it
		return e, nil
	case repeated && e.Epoch <= lastEpoch:
	case !e.Exists() || e.Timeline != env.Timeline || e.Epoch >= lastEpoch:
		e.Txn = Txn{Name: e.Name, Producer: q.Fresh, Timeline: env.Timeline}
	default:
		e.Epoch++
	}
	e.previous, e.conn, e.Timeout, e.Started = q.Instance, q.Conn.ID, q.Timeout, 0
	return e.enter(Empty, env), nil
}

// Check returns an error unless c is the current instance. One that has outlived a restore may be many transactions
// ahead of the entry, so not even a finished commit may be confirmed to it (X12).
func (e Entry) Check(c Instance, env Env) error {
	switch {
	case !e.Exists() || c.Producer != e.Producer:
		return ErrUnknownProducer
	case c.Epoch != e.Epoch || c.Epoch > lastEpoch:
		return ErrFenced
	case e.Timeline != env.Timeline:
		return ErrRestored
	}
	return nil
}

// Add opens a transaction unless one is open, and adds participants (X3). The caller must then send Begin to each, including those
// that were there already. If the result is decided, it must finish that instead and call Add again.
func (e Entry) Add(c Caller, added []Participant, env Env) (Entry, error) {
	if err := e.Check(c.Instance, env); err != nil || e.Decided() {
		return e, err
	}
	all := slices.Concat(e.Participants, added)
	slices.SortFunc(all, Participant.compare)
	all = slices.Compact(all)
	if err := cmp.Or(checkSize(all), c.Conn.admit(e)); err != nil {
		return e, err
	}
	if e.Phase != Ongoing {
		e.Number, e.Started = e.Number+1, env.Now
	}
	e.Participants, e.conn = all, c.Conn.ID
	return e.enter(Ongoing, env), nil
}

// End decides the open transaction with a marker (X5). Repeating the last decision changes nothing, so any connection may do that.
func (e Entry) End(c Caller, marker Step, env Env) (Entry, error) {
	if err := e.Check(c.Instance, env); err != nil || e.Phase.Marker() == marker {
		return e, err
	}
	if e.Phase != Ongoing {
		return e, ErrNotOpen
	}
	if err := c.Conn.admit(e); err != nil {
		return e, err
	}
	if e.conn = c.Conn.ID; marker == Commit {
		return e.enter(PrepareCommit, env), nil
	}
	return e.enter(PrepareAbort, env), nil
}

// Fence aborts the open transaction, if there is one, without its producer. It raises the epoch, because the producer would otherwise
// open the next transaction with its remaining writes, and commit only those.
func (e Entry) Fence(env Env) Entry {
	if e.Phase != Ongoing {
		return e
	}
	e.Epoch, e.previous = e.Epoch+1, NoInstance
	return e.enter(PrepareAbort, env)
}

// Expire is like Fence for a transaction that is overdue (X6) or belongs to another timeline (X12).
func (e Entry) Expire(env Env) Entry {
	if env.Now < e.Deadline() && e.Timeline == env.Timeline {
		return e
	}
	return e.Fence(env)
}

// Finish records that all participants of a decided transaction have its marker.
func (e Entry) Finish(env Env) Entry {
	if e.Participants = nil; e.Phase == PrepareCommit {
		return e.enter(CompleteCommit, env)
	}
	return e.enter(CompleteAbort, env)
}
