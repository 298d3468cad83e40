package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestLazyContextMatchesStandardContext(t *testing.T) {
	// A script uses the context (u), cancels it (c), cancels its parent (p), or waits for its deadline (d).
	for _, script := range []string{"", "c", "d", "p", "cd", "dc", "uc", "ud", "up", "ucd", "udc", "pc"} {
		synctest.Test(t, func(t *testing.T) {
			parent, cancelParent := context.WithCancel(t.Context())
			defer cancelParent()
			got := &lazyContext{parent: parent, deadline: time.Now().Add(time.Minute), cause: ErrHandlerTimeout}
			want, cancel := context.WithDeadlineCause(parent, got.deadline, got.cause)
			defer cancel()
			for _, step := range script {
				switch step {
				case 'u':
					got.Done()
				case 'c':
					got.cancel()
					cancel()
				case 'p':
					cancelParent()
				case 'd':
					virtual.Sleep(time.Hour)
				}
			}
			if !errors.Is(got.Err(), want.Err()) || !errors.Is(context.Cause(got), context.Cause(want)) {
				t.Errorf("after %q: error %v with cause %v, want %v with %v", script, got.Err(), context.Cause(got), want.Err(), context.Cause(want))
			}
			child, cancelChild := context.WithCancel(got)
			defer cancelChild()
			if at, _ := child.Deadline(); !at.Equal(got.deadline) || !errors.Is(child.Err(), want.Err()) {
				t.Errorf("after %q: a derived context has deadline %v and error %v", script, at, child.Err())
			}
		})
	}
}
