package cli

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/status"
)

// fakePipe simulates a pipe whose reader consumes one byte per `every`, or nothing if every is 0.
type fakePipe struct {
	left  int
	every time.Duration
	last  time.Time
}

func (p *fakePipe) unread(wait time.Duration) (int, bool) {
	<-time.After(wait)
	for p.every > 0 && p.left > 0 && time.Since(p.last) >= p.every {
		p.left, p.last = p.left-1, p.last.Add(p.every)
	}
	return p.left, false
}

func (p *fakePipe) write() error {
	p.left, p.last = p.left+10, time.Now()
	return nil
}

func TestPipeReaderWaitsWhileReaderProgresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakePipe{}
		r := pipeReader{unread: p.unread, idleTimeout: readerIdleTimeout}
		take := func(every, atLeast, atMost time.Duration, left int) {
			t.Helper()
			begin := time.Now()
			p.every, p.last = every, begin
			if err := r.writeAndWait(t.Context(), p.write); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(begin); took < atLeast || took > atMost || p.left != left {
				t.Errorf("it took %v, and %d bytes are left", took, p.left)
			}
		}
		const moment = 100 * time.Millisecond
		take(readerIdleTimeout-time.Second, 10*(readerIdleTimeout-time.Second), 10*readerIdleTimeout, 0)
		take(0, readerIdleTimeout, readerIdleTimeout+moment, 10)
		take(0, 0, moment, 20) // the reader is still idle
		p.left = 5
		take(0, readerIdleTimeout, readerIdleTimeout+moment, 15) // the reader has made progress since
		p.left = 0
		take(time.Second, 10*time.Second, 10*time.Second+moment, 0)

		r.idleTimeout = 0 // as with --follow
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		p.every = 0
		if err := r.writeAndWait(ctx, p.write); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("writeAndWait in follow mode = %v, want it to wait until the deadline", err)
		}
	})
}

func TestCommitRetriesOnlyWithFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, tt := range []struct {
			follow bool
			code   status.Code
			tries  int
		}{
			{true, status.Unavailable, 100}, {false, status.Unavailable, 1}, {true, status.MemberFenced, 1}, {true, status.TopicNotFound, 1},
		} {
			tries := 0
			err := commit(t.Context(), tt.follow, func(context.Context) error {
				if tries++; tries == 100 {
					return nil
				}
				return status.New(tt.code, "refused")
			})
			if tries != tt.tries || (err == nil) != (tries == 100) {
				t.Errorf("%+v: %d tries, %v", tt, tries, err)
			}
		}
	})
}
