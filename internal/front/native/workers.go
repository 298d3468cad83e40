package native

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/internal/wire"
)

// workersLinger is about a claim and an acknowledgement over a fast network. Workers whose acknowledgements share a sync
// come back together, and share the next.
const workersLinger = 250 * time.Microsecond

// turnAcks is with how many acknowledgements a connection stops reading until they are committed.
const turnAcks = 64

// workerTurn has the claims and acknowledgements of a connection in one turn of a loop.
type workerTurn struct {
	c     *conn
	begun []begun
	// declined: there was a request that the loop is of no use for.
	declined bool
	// away counts the workers that have had an answer and not asked again.
	away int
}

type begun struct {
	*wire.Begun
	asked
}

// run answers claims at once, and acknowledgements after the commit of the turn. Until that it serves the other workers of the
// connection.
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
		w.away = 0 // who has missed this commit is not waited for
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

// answer leaves to a goroutine what has to wait for the disk or for memory.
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

// saves are those of the queues that were changed in a turn.
type saves struct {
	mu   sync.Mutex
	list []func()
}

func (s *saves) add(save func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, save)
}

// commit runs them side by side, and waits for one.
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
