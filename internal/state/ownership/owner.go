// Package ownership decides which broker owns the stored state of a group or queue, and what it writes. It is a core:
// the driver performs each Write and passes its Result back.
//
// Every write is a compare-and-set on the version of the stored value. A broker takes ownership by loading the value and
// writing it back before it serves any request. That write changes the version, so all later writes of the previous owner
// fail (Q1). Any failed write closes the Owner, because the state in memory may then be ahead of the store.
//
// Responses that need no write, such as claims, must still not come from a deposed owner. They cost nothing while the
// owner has its store's leader lease, and a write otherwise; see Owner.HasLease.
package ownership

import (
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// ErrNotOwner means that this broker is not, or is no longer, the owner of a state.
var ErrNotOwner = status.New(status.Unavailable, "this broker is not the coordinator of the group or queue")

// Phase is the stage of an Owner's life.
type Phase uint8

// An Owner passes through the phases in this order, except that a canceled handover returns to Serving. Any phase can end
// in Closed.
const (
	// Loading reads and decodes the stored state. It writes nothing.
	Loading Phase = iota
	// TakingOver writes the state back, which fences the earlier owners, and then finishes their work.
	TakingOver
	// Serving is the only phase that admits requests.
	Serving
	// HandingOver lets the admitted requests finish, so that a last write can capture the whole state.
	HandingOver
	// Closed is final. The next request needs a new Owner, which loads the state again.
	Closed
)

// Owner is one attempt of a broker to own the stored state of a group or queue. W identifies a caller that waits for a
// write. The zero value is in phase Loading.
type Owner[W any] struct {
	// phase is never Closed, so that it still tells how the ownership ended. err is the reason for closing.
	phase Phase
	err   error
	// requests is the number of admitted requests that have not ended.
	requests int

	// store is the number of the state store that receives the writes, and version the version of the value there.
	store   int
	version string
	// header holds the fields of the next value, except for the state.
	header Value
	// firstSerial is the serial number from which the writes of this owner count upwards.
	firstSerial uint64
	// inherited, if not nil, is what writes store in place of the state in memory; see TakeOver.
	inherited []byte
	// leaseEpoch is this broker's leader epoch at the last successful write.
	leaseEpoch ident.Epoch

	writer[W]
}

// Phase returns the current phase.
func (o *Owner[W]) Phase() Phase {
	if o.err != nil {
		return Closed
	}
	return o.phase
}

// Err returns the reason why the owner is closed, or nil.
func (o *Owner[W]) Err() error { return o.err }

// Load records where the state was found: in the store with the given number, and with the values in l. epoch is this
// broker's leader epoch for that store, read after l, or 0 if it is not the leader.
//
// Load returns ErrNotOwner unless this broker leads the store. A takeover by any other broker would go unnoticed by an
// owner that relies on HasLease.
func (o *Owner[W]) Load(l *Location, store int, epoch ident.Epoch) error {
	if epoch == 0 {
		return ErrNotOwner
	}
	o.store, o.version, o.header = store, l.Entry.Version, Value{Term: l.Current().Term}
	if l.Entry.Role == Pointer {
		o.version, o.header.Role, o.header.Placement = l.Hosted.Version, Hosted, l.Current().Placement
	}
	return nil
}

// TakeOver ends phase Loading. The driver must then save the state, and wait for that write before it does anything
// that assumes ownership. serial must be random, so that two brokers that have loaded the same state write different
// values, and each can recognize its own.
//
// inherited, if not nil, is the loaded state, which has leases that the previous owner handed over. It is written back
// unchanged until Inherit, so that a failed takeover does not end those leases.
func (o *Owner[W]) TakeOver(serial uint64, inherited []byte) {
	o.advance(Loading, TakingOver)
	o.header.Term++
	o.header.Serial, o.firstSerial, o.inherited = serial, serial, inherited
}

// Wrote reports whether this owner has written v. It also works once the owner is closed.
func (o *Owner[W]) Wrote(v *Value) bool {
	return o.firstSerial < v.Serial && v.Serial <= o.header.Serial
}

// Inherit makes later writes store the state in memory, and reports whether that changes anything. If so, the driver
// must save the state before it calls Serve. Otherwise the next owner would continue the same leases, without knowing of
// those that this one has granted.
func (o *Owner[W]) Inherit() (mustSave bool) {
	mustSave, o.inherited = o.inherited != nil, nil
	return mustSave
}

// Serve ends phase TakingOver.
func (o *Owner[W]) Serve() { o.advance(TakingOver, Serving) }

// HasLease reports whether this broker, whose current leader epoch is given, has led the store without interruption since
// its last write. No other broker can then have taken over. Otherwise only a write can confirm the ownership.
func (o *Owner[W]) HasLease(epoch ident.Epoch) bool { return epoch != 0 && epoch == o.leaseEpoch }

// BeginRequest reports whether a request is admitted. If so, the driver must call EndRequest. An owner that was closed while
// it served still admits requests, which then fail with the reason for closing.
func (o *Owner[W]) BeginRequest() bool {
	if o.phase != Serving {
		return false
	}
	o.requests++
	return true
}

// EndRequest ends an admitted request, and reports whether it was the last one that a handover waited for.
func (o *Owner[W]) EndRequest() (drained bool) {
	o.requests--
	return o.Drained()
}

// HandOver enters phase HandingOver. It returns false unless the owner is in phase Serving.
func (o *Owner[W]) HandOver() bool {
	if o.Phase() != Serving {
		return false
	}
	o.phase = HandingOver
	return true
}

// Draining reports whether the owner is in phase HandingOver, or was closed in that phase.
func (o *Owner[W]) Draining() bool { return o.phase == HandingOver }

// Drained reports whether the owner is draining, and all admitted requests have ended.
func (o *Owner[W]) Drained() bool { return o.Draining() && o.requests == 0 }

// CancelHandOver returns to phase Serving.
func (o *Owner[W]) CancelHandOver() { o.advance(HandingOver, Serving) }

// MoveTo is like Release, and also makes the last write move the state to the store with the given number; see Location. The
// owner must be drained. lineage must be random.
func (o *Owner[W]) MoveTo(store int, now ident.Timestamp, lineage uint64) {
	o.Release()
	h := &o.header
	switch {
	case store == o.store:
		return
	case h.Role == Resident:
		h.Role, h.Lineage = Pointer, lineage
	default:
		h.Role = Leaving
	}
	// The generation follows the clock, so that it also exceeds those that a restored backup has left in other
	// stores.
	h.Store, h.Generation = store, max(h.Generation+1, uint64(now))
}

// Close gives up the ownership for the given reason, and reports whether the owner was still open. The driver must fail the
// returned waiters with that reason. While a write is in flight, they are returned with its Completion instead.
func (o *Owner[W]) Close(reason error) (closed bool, abandoned []W) {
	if o.err != nil {
		return false, nil
	}
	if o.err = reason; o.progress != inFlight {
		abandoned, o.queued = o.queued, nil
	}
	return true, abandoned
}

func (o *Owner[W]) advance(from, to Phase) {
	if o.phase != from {
		panic(fmt.Sprintf("ownership: phase %d cannot follow phase %d", to, o.phase))
	}
	o.phase = to
}
