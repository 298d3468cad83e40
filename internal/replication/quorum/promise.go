package quorum

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// maxFences limits the Fence requests that a store has yet to respond to. Further candidates get no response
// and retry.
const maxFences = 16

// pendingFence is a candidate's request to fence the old leader, to which this store may not respond yet.
type pendingFence struct {
	request Message
	// A store responds to a fence only when its earlier writes are durable and the old leader's lease has
	// expired. The field "after" is the serial number of the last such write, and "until" is the time by which
	// the lease has certainly expired.
	after uint64
	until Instant
	tail  Tail // used only when a test disables ruleFenceTail
}

// promiseTo rejects all epochs below e from now on, and persists that promise.
func (r *Range) promiseTo(e ident.Epoch) {
	r.promise = max(r.promise, e)
	if r.promise > r.promising && !r.cfg.breaks(ruleDurablePromise) {
		r.promising = r.promise
		r.write(Write{Kind: WritePromise, Promise: r.promise}, nil)
	}
}

// rejectStaleEpoch rejects a request from an epoch below the promised one.
func (r *Range) rejectStaleEpoch(m *Message, kind Kind) {
	a := m.response(kind)
	a.Rejection, a.Promise = StaleEpoch, r.promise
	r.send(a)
}

// handleFence promises to reject all epochs below the candidate's, and queues the response until that promise
// is durable. Writes complete in order, so by then all batches accepted earlier are durable too, and the end
// offset in the response includes them (R6).
func (r *Range) handleFence(m *Message) {
	if m.Epoch < r.promise {
		r.rejectStaleEpoch(m, Fenced)
		return
	}
	c := r.replicaFor(m)
	if c == nil {
		return
	}
	until := r.cfg.Leases.fence(r.now, Exception{r.cfg.Range, m.Epoch}, m.Owner, m.Holder)
	r.promiseTo(m.Epoch)
	w := pendingFence{request: *m, after: r.serial, until: until, tail: c.durable}
	i := slices.IndexFunc(r.fences, func(f pendingFence) bool { return f.request.From == m.From })
	switch {
	case i >= 0 && r.fences[i].request.Epoch == m.Epoch && r.fences[i].request.Segment.ID == m.Segment.ID && r.fences[i].request.Owner == m.Owner:
		return // this retries a request that is still waiting for its response
	case i >= 0:
		r.fences[i] = w
	case len(r.fences) < maxFences:
		r.fences = append(r.fences, w)
	}
	r.respondToFences()
}

// respondToFences responds to each waiting Fence request once the store's earlier writes are durable and the
// old leader's lease has expired.
func (r *Range) respondToFences() {
	r.fences = slices.DeleteFunc(r.fences, func(f pendingFence) bool {
		if f.after > r.stored || r.now < f.until {
			return false
		}
		r.respondToFence(&f)
		return true
	})
}

func (r *Range) respondToFence(f *pendingFence) {
	m := &f.request
	a := m.response(Fenced)
	a.Promise = r.promise
	switch c := r.replica(m.Segment.ID); {
	case m.Epoch < r.promise:
		a.Rejection = StaleEpoch
	case c == nil || c.seal != nil:
		a.Rejection = Closed
	case c.damaged && !r.cfg.breaks(ruleDamaged):
		a.Rejection = Corrupt
	case !c.created:
		return // the replica could not be created; the candidate retries
	default:
		a.Tail, a.Next = c.durable, c.written.End
		if r.cfg.breaks(ruleFenceTail) {
			a.Tail = f.tail
		}
	}
	r.send(a)
}

// dropFences discards the waiting Fence requests whose responses depend on a disk write that has failed. The
// candidates that sent them will retry.
func (r *Range) dropFences(serial uint64) {
	r.fences = slices.DeleteFunc(r.fences, func(f pendingFence) bool { return f.after >= serial })
}
