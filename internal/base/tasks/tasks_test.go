package tasks

import "testing"

func TestGroupStartsNothingAfterStop(t *testing.T) {
	var g Group
	ended := false
	if !g.Go(func() { ended = true }) {
		t.Fatal("a group that was not stopped starts nothing")
	}
	if g.Stop(); !ended {
		t.Error("Stop has not waited")
	}
	if g.Go(func() { t.Error("a task runs after Stop") }) {
		t.Error("a task starts after Stop")
	}
}
