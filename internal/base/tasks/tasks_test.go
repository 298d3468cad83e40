package tasks

import "testing"

func TestGroupStartsNothingAfterStop(t *testing.T) {
	var g Group
	ended := false
	if !g.Go(func() { ended = true }) {
		t.Fatal("Go returned false before Stop")
	}
	if g.Stop(); !ended {
		t.Error("Stop returned before the task finished")
	}
	if g.Go(func() { t.Error("task ran after Stop") }) {
		t.Error("Go returned true after Stop")
	}
}
