package ownership

import (
	"cmp"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// writer is the part of an Owner that batches writes. At most one write is in flight, and all callers of Save in the
// meantime share the next one.
type writer[W any] struct {
	progress progress
	// queued holds the waiters of the next write, and writing those of the write in flight.
	queued, writing []W
	// unsaved is true if the state has changes that no caller is waiting to see written.
	unsaved bool
	// released is true if the owner closes after the next write that begins.
	released bool
}

type progress uint8

const (
	idle progress = iota
	// scheduled means that the driver has been told to call BeginWrite.
	scheduled
	inFlight
)

// Write is a compare-and-set that the driver must perform.
type Write struct {
	// Value is the value to store. Unless Inherited is set, the driver must set its State to the encoded state in memory.
	Value     Value
	Inherited bool
	// IfVersion is the version that the key must have. It is empty if the key must be absent.
	IfVersion string
	// Last is true if the owner closes after this write.
	Last bool
}

// Result is the store's response to a Write.
type Result struct {
	// Version is the key's new version. Epoch is this broker's leader epoch, read before the write.
	Version string
	Epoch   ident.Epoch
	// Err is the error of a failed write. Its code is status.Unknown if the write may have been applied.
	Err error
	// Deposed is true if the write failed and another writer has changed the key.
	Deposed bool
}

// Completion is what the driver must do after a write.
type Completion[W any] struct {
	// Durable is true if the state in memory, as encoded for the write, is now durable.
	Durable bool
	// Closed is true if the write has closed the owner.
	Closed bool
	// Waiters must be completed with Err.
	Waiters []W
	Err     error
	// Abandoned were waiting for a later write, and must fail with Owner.Err.
	Abandoned []W
	// More is true if the driver must call BeginWrite again.
	More bool
}

// Save makes w wait for the next write, and reports whether the driver must start that write by calling BeginWrite. If
// the owner is closed, it returns the reason instead.
func (o *Owner[W]) Save(w W) (start bool, err error) {
	if o.err != nil {
		return false, o.err
	}
	o.queued = append(o.queued, w)
	if o.progress != idle || o.phase == Loading {
		return false, nil
	}
	o.progress = scheduled
	return true, nil
}

// Saving reports whether a write is in flight or about to begin.
func (o *Owner[W]) Saving() bool { return o.progress != idle }

// MarkUnsaved notes a change of the state that no caller waits to see written.
func (o *Owner[W]) MarkUnsaved() { o.unsaved = true }

// Unsaved reports whether MarkUnsaved has been called since the last write began.
func (o *Owner[W]) Unsaved() bool { return o.unsaved }

// Release makes the next write the last one. The driver must then save the state.
func (o *Owner[W]) Release() { o.released = true }

// Released reports whether Release has been called.
func (o *Owner[W]) Released() bool { return o.released }

// Serial returns the serial number of the write that began last.
func (o *Owner[W]) Serial() uint64 { return o.header.Serial }

// BeginWrite returns the next write, whose result the driver must pass to EndWrite. It returns false if the owner has
// been closed since the write was scheduled.
func (o *Owner[W]) BeginWrite() (w Write, ok bool) {
	if o.err != nil {
		o.progress = idle
		return w, false
	}
	o.progress, o.writing, o.queued, o.unsaved = inFlight, o.queued, nil, false
	o.header.Serial++
	w = Write{Value: o.header, Inherited: o.inherited != nil, IfVersion: o.version, Last: o.released}
	w.Value.State = o.inherited
	return w, true
}

// EndWrite handles the result of the write in flight.
func (o *Owner[W]) EndWrite(w *Write, r Result) (c Completion[W]) {
	var reason error
	switch {
	case r.Err == nil:
		o.version, o.leaseEpoch = r.Version, r.Epoch
		c.Durable = !w.Inherited
	case r.Deposed:
		reason = ErrNotOwner
	default:
		reason = r.Err
	}
	// If the write's outcome is unknown, the waiters get that error. Otherwise they get the reason for closing.
	if c.Err = cmp.Or(o.err, reason); status.CodeOf(r.Err) == status.Unknown {
		c.Err = r.Err
	}
	if reason == nil && w.Last {
		reason = ErrNotOwner
	}
	if reason != nil {
		c.Closed, _ = o.Close(reason)
	}

	c.Waiters, o.writing, o.progress = o.writing, nil, idle
	if o.err != nil {
		c.Abandoned, o.queued = o.queued, nil
	} else if len(o.queued) > 0 {
		c.More, o.progress = true, scheduled
	}
	return c
}
