package native

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/server/api"
)

// workersLinger is how long the event loop for queue requests waits for more acks before it commits. It is
// roughly the time for a claim and an ack on a fast network. Consumers whose acks share a disk sync get their
// responses together, so their next acks can share a sync too.
const workersLinger = 250 * time.Microsecond

// maxAcksPerCommit is the number of pending acks at which a connection stops reading until they are committed.
const maxAcksPerCommit = 64

// workerBatch collects a connection's claims and acks during one iteration of the queue event loop.
type workerBatch struct {
	c       *conn
	pending []pendingRequest
	// declined is set once a request could not be started without blocking. The connection then leaves the
	// shared event loop and returns to its own goroutine.
	declined bool
	forecast ackForecast
}

type pendingRequest struct {
	*wire.PendingResponse
	coordinatorRequest
}

// run serves a connection's queue requests for one iteration of the event loop. It responds to claims
// immediately, and to acks once the iteration's group commit has finished. While it waits for the commit, it
// keeps serving the other queue consumers that share the connection.
func (w *workerBatch) run(m *eventloop.Member) error {
	c := w.c
	save := func() { w.save(m) }
	err := w.beginBuffered()
	for saved := false; len(w.pending) > 0 && !saved; {
		if err != nil || w.declined || c.reader.Buffered() > 0 || len(w.pending) >= maxAcksPerCommit {
			m.Commit(save)
			saved = true
		} else if saved = m.Offer(save, w.forecast.expectsMore(len(w.pending))); !saved {
			if err = m.Drain(c.reader.Wait); err == nil {
				err = w.beginBuffered()
			}
		}
	}
	if len(w.pending) > 0 {
		w.forecast.onCommit(len(w.pending))
	}
	for i := range w.pending {
		w.respond(&w.pending[i])
	}
	clear(w.pending)
	if w.pending = w.pending[:0]; w.declined {
		m.Leave()
	}
	return err
}

func (w *workerBatch) beginBuffered() error {
	defer w.c.flushStaged()
	return w.c.beginBuffered(&w.c.srv.workers, w.begin)
}

func (w *workerBatch) begin(f wire.Frame, _ int64) error {
	w.forecast.onRequest()
	a, ok, err := w.c.registerCoordinatorRequest(f)
	if !ok {
		return err
	}
	b := pendingRequest{coordinatorRequest: a}
	if a.typ != wire.TypeClaimRequest || !w.c.responses.wouldBlock(1) {
		b.PendingResponse = tryQueueRequest(w.c.session.Queues(), a.request)
	}
	switch {
	case b.PendingResponse == nil:
		w.declined = true
		w.c.callCoordinator(a)
	case b.Save == nil && b.Ready():
		w.respond(&b)
	default:
		w.pending = append(w.pending, b)
	}
	return nil
}

// tryQueueRequest starts a claim or settle request without blocking, or returns nil.
func tryQueueRequest(q api.Queues, m wire.Message) *wire.PendingResponse {
	if claim, ok := m.(*quirev1.ClaimRequest); ok {
		return q.TryClaim(claim)
	}
	return q.TrySettle(m.(*quirev1.SettleRequest))
}

func (w *workerBatch) save(m *eventloop.Member) {
	for i := range w.pending {
		switch save := w.pending[i].Save; {
		case save == nil:
		case m.InLoop():
			w.c.srv.saves.add(save)
		default:
			go save()
		}
	}
}

// respond buffers the response to a queue request. If that would have to wait for the disk or for memory, it
// hands the request to another goroutine.
func (w *workerBatch) respond(b *pendingRequest) {
	c := w.c
	if !b.Ready() {
		pending := b.PendingResponse
		c.await(b.coordinatorRequest, func(ctx context.Context) (wire.Message, int64, error) {
			answer, err := pending.Answer(ctx)
			return answer, 0, err
		})
		return
	}
	answer, err := b.Answer(b.ctx)
	if err != nil || !c.responses.try(int64(answer.SizeVT())) {
		c.await(b.coordinatorRequest, func(context.Context) (wire.Message, int64, error) { return answer, 0, err })
		return
	}
	w.forecast.onResponse()
	b.cancel(nil)
	c.requests.end(b.id)
	c.finishRequest(b.typ, b.id, c.out.stage(b.typ+1, b.id, answer, nil, int64(answer.SizeVT()), nil))
}

// saves collects the functions that persist the queues modified in one loop iteration.
type saves struct {
	mu   sync.Mutex
	list []func()
}

func (s *saves) add(save func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, save)
}

// commit calls the add callback, during which connections register functions that persist their modified
// queues, and then runs those functions concurrently. The last one runs on the calling goroutine, and commit
// waits only for that one.
func (s *saves) commit(add func()) (more bool) {
	add()
	s.mu.Lock()
	list := s.list
	s.list = nil
	s.mu.Unlock()
	for ; len(list) > 1; list = list[1:] {
		go list[0]()
	}
	if len(list) == 1 {
		list[0]()
	}
	return false
}
