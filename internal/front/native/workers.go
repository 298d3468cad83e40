package native

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/internal/wire"
)

// workersLinger is how long the queue loop waits for more acks before it commits. It is roughly the time for a
// claim and an ack on a fast network. Workers whose acks share a sync get their responses together, so their
// next acks can share a sync too.
const workersLinger = 250 * time.Microsecond

// maxAcksPerCommit is the number of pending acks at which a connection stops reading until they are committed.
const turnAcks = 64

// workerBatch collects a connection's claims and acks during one iteration of the queue event loop.
type workerTurn struct {
	c     *conn
	begun []begun
	// declined is set once a request had to take the blocking path, which makes the connection leave the loop.
	declined bool
	// expected is the number of workers that have received a response and not yet sent their next request.
	away int
}

type begun struct {
	*wire.Begun
	asked
}

// run serves one loop iteration. It responds to claims immediately, and to acks after the iteration's commit.
// While it waits for the commit, it keeps serving the connection's other workers.
func (w *workerTurn) run(m *transport.Member) error {
	c := w.c
	save := func() { w.save(m) }
	err := w.beginBuffered()
	for saved := false; len(w.begun) > 0 && !saved; {
		if err != nil || w.declined || c.reader.Buffered() > 0 || len(w.begun) >= turnAcks {
			m.Commit(save)
			saved = true
		} else if saved = m.Offer(save, w.away > 0); !saved {
			if err = m.Drain(c.reader.Wait); err == nil {
				err = w.beginBuffered()
			}
		}
	}
	if len(w.begun) > 0 {
		w.away = 0 // do not wait for workers that missed this commit
	}
	for i := range w.begun {
		w.answer(&w.begun[i])
	}
	clear(w.begun)
	if w.begun = w.begun[:0]; w.declined {
		m.Leave()
	}
	return err
}

func (w *workerTurn) beginBuffered() error {
	defer w.c.sendGathered()
	return w.c.beginBuffered(&w.c.srv.workers, w.begin)
}

func (w *workerTurn) begin(f wire.Frame, _ int64) error {
	w.away = max(w.away-1, 0)
	a, ok, err := w.c.enterAsked(f)
	if !ok {
		return err
	}
	switch b := (begun{w.c.broker.Begin(a.request), a}); {
	case b.Begun == nil:
		w.declined = true
		w.c.ask(a)
	case b.Save == nil && b.Ready():
		w.answer(&b)
	default:
		w.begun = append(w.begun, b)
	}
	return nil
}

func (w *workerTurn) save(m *transport.Member) {
	for i := range w.begun {
		switch save := w.begun[i].Save; {
		case save == nil:
		case m.InLoop():
			w.c.srv.saves.add(save)
		default:
			go save()
		}
	}
}

// respond stages the response to b. If that would block on the disk or the response budget, it hands b to
// another goroutine.
func (w *workerTurn) answer(b *begun) {
	c := w.c
	if !b.Ready() {
		c.await(b.asked, b.Answer)
		return
	}
	answer, err := b.Answer(b.ctx)
	if err != nil || !c.answers.try(int64(answer.SizeVT())) {
		c.await(b.asked, func(context.Context) (wire.Message, error) { return answer, err })
		return
	}
	w.away++
	b.cancel(nil)
	c.requests.end(b.id)
	c.answered(b.typ, b.id, c.out.gather(b.typ+1, b.id, answer, nil, int64(answer.SizeVT()), nil))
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

// commit calls add to collect the saves and then runs them concurrently. It runs the last one inline and waits
// only for that one.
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
