package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// lending is a client whose callers read their own responses inline.
type lending struct {
	*peer
	t *testing.T
	n *network
	c *Client
}

func newLending(t *testing.T) *lending {
	l := &lending{t: t, n: newNetwork(t)}
	l.c = l.n.client()
	for range lendAfter + 2 {
		l.answer(l.get(t.Context()))
	}
	synctest.Wait()
	want(t, len(l.c.link.current().lent), 1)
	return l
}

func (l *lending) get(ctx context.Context) (uint64, <-chan error) {
	done := background(func() error {
		_, _, err := l.c.Cache("c").Get(ctx, []byte("k"))
		return err
	})
	if l.peer == nil {
		l.peer = l.n.accept()
	}
	defer synctest.Wait()
	return l.next(wire.TypeReadKeyRequest).ID, done
}

func (l *lending) answer(id uint64, done <-chan error, value ...[]byte) {
	l.send(wire.TypeReadKeyResponse, id, &quirev1.ReadKeyResponse{Found: true}, value...)
	if err := <-done; err != nil {
		l.t.Fatal(err)
	}
	synctest.Wait()
}

func TestInlineReadDoesNotBlockOtherCalls(t *testing.T) {
	for name, story := range map[string]func(*testing.T, *lending){
		"others overtake it": func(t *testing.T, l *lending) {
			id, slow := l.get(t.Context())
			l.answer(l.get(t.Context()))
			l.answer(l.get(t.Context()))
			l.answer(id, slow)
		},
		"another comes behind it": func(t *testing.T, l *lending) {
			id, first := l.get(t.Context())
			next, second := l.get(t.Context())
			l.answer(id, first)
			l.answer(next, second)
		},
		"it gives up": func(t *testing.T, l *lending) {
			ctx, cancel := context.WithCancel(t.Context())
			id, done := l.get(ctx)
			cancel()
			wantCode(t, <-done, status.Canceled)
			l.refuse(id, status.Canceled, "canceled")
		},
		"the context of the one before ends": func(t *testing.T, l *lending) {
			ctx, cancel := context.WithCancel(t.Context())
			l.answer(l.get(ctx))
			cancel()
			synctest.Wait()
		},
		"it ends while the next one reads": func(t *testing.T, l *lending) {
			ctx, cancel := context.WithCancel(t.Context())
			l.answer(l.get(ctx))
			id, done := l.get(context.Background())
			cancel()
			synctest.Wait()
			l.answer(id, done)
		},
		"it ends when nobody is alone any more": func(t *testing.T, l *lending) {
			ctx, cancel := context.WithCancel(t.Context())
			id, first := l.get(ctx)
			next, second := l.get(t.Context())
			l.answer(id, first)
			cancel()
			synctest.Wait()
			l.answer(next, second)
		},
		"it gives up with the context of the one before": func(t *testing.T, l *lending) {
			ctx, cancel := context.WithCancel(t.Context())
			l.answer(l.get(ctx))
			id, done := l.get(ctx)
			cancel()
			wantCode(t, <-done, status.Canceled)
			l.refuse(id, status.Canceled, "canceled")
		},
		"its answer is large": func(t *testing.T, l *lending) {
			id, done := l.get(t.Context())
			l.answer(id, done, make([]byte, 1<<20))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, began := newLending(t), time.Now()
				cn := l.c.link.current()
				story(t, l)
				l.answer(l.get(t.Context()))
				want(t, time.Since(began), 0)
				want(t, cn.broken(), false)
			})
		})
	}
}

func TestInlineReadSurvivesDisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLending(t)
		_, done := l.get(t.Context())
		l.hangUp()
		l.peer = l.n.accept()
		l.answer(l.next(wire.TypeReadKeyRequest).ID, done)
	})
}

func TestReaderResumesWhenCallsStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLending(t)
		cn, began := l.c.link.current(), time.Now()
		l.hangUp()
		<-cn.ended
		want(t, time.Since(began) <= lendFor, true)
	})
}
