package logqueue

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// output records lines without their padding. Writes block until resumed is closed, and fail while err is set.
type output struct {
	resumed chan struct{}
	err     error
	lines   []string
}

func (o *output) Write(line []byte) (int, error) {
	if <-o.resumed; o.err != nil {
		return 0, o.err
	}
	o.lines = append(o.lines, strings.TrimSpace(string(line)))
	return len(line), nil
}

func notice(dropped uint64) []byte { return fmt.Append(nil, "dropped ", dropped) }

func TestStalledOutputDropsAndReportsLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &output{resumed: make(chan struct{})}
		q, began := New(out, notice), time.Now()
		for i := range 10 {
			fmt.Fprintf(q, "%*d", maxBytes/2, i)
			synctest.Wait()
		}
		fmt.Fprint(q.Reserved(), "fatal")
		if q.Flush() || time.Since(began) != flushTimeout || q.Dropped() != 7 {
			t.Errorf("after %v, %d lines are dropped; want 7 and a flush that times out", time.Since(began), q.Dropped())
		}
		close(out.resumed)
		q.Flush()
		fmt.Fprint(q, "later")
		if want := []string{"0", "1", "2", "fatal", "dropped 7", "later"}; !q.Flush() || !slices.Equal(out.lines, want) {
			t.Errorf("output is %q, want %q", out.lines, want)
		}
	})
}

func TestFailedWritesCountAsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &output{resumed: make(chan struct{}), err: io.ErrClosedPipe}
		close(out.resumed)
		q := New(out, notice)
		fmt.Fprint(q, "a")
		fmt.Fprint(q, "b")
		q.Flush()
		out.err = nil
		fmt.Fprint(q, "c")
		if want := []string{"c", "dropped 2"}; !q.Flush() || q.Dropped() != 2 || !slices.Equal(out.lines, want) {
			t.Errorf("output is %q with %d lines dropped, want %q", out.lines, q.Dropped(), want)
		}
	})
}
