package kafka

import (
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

func windowBatch(partition int32, pieces int) *api.KafkaBatch {
	return &api.KafkaBatch{Topic: "t", Partition: partition, ProducerID: 1, Pieces: make([][]byte, pieces)}
}

func TestBatchCannotOvertakeOneThatMustBeRetried(t *testing.T) {
	var w window
	first, second, other := windowBatch(0, 1), windowBatch(0, 1), windowBatch(1, 1)
	_, _, _ = w.enter(first), w.enter(second), w.enter(other)
	if first.Pipelined || !second.Pipelined || other.Pipelined {
		t.Errorf("pipelined: first %v, second %v, in another partition %v", first.Pipelined, second.Pipelined, other.Pipelined)
	}
	if !w.leave(entryOf(first), status.New(status.NoQuorum, "no quorum")) || !w.leave(entryOf(second), nil) || w.leave(entryOf(other), nil) {
		t.Error("a failure must block its own partition, and no other")
	}
	if err := w.enter(windowBatch(0, 1)); !isTransient(err) {
		t.Errorf("a batch after the failure got %v, want an error that clients retry", err)
	}
	if err := w.enter(other); err != nil || other.Pipelined {
		t.Errorf("the other partition: pipelined %v, error %v", other.Pipelined, err)
	}
}

func TestBatchesInFlightStayWithinDeduplicationWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w window
		first, entered := windowBatch(0, maxWindowPieces), make(chan error, 1)
		_ = w.enter(first)
		go func() { entered <- w.enter(windowBatch(0, 1)) }()
		if synctest.Wait(); len(entered) > 0 {
			t.Fatal("a batch has entered a full window")
		}
		w.leave(entryOf(first), nil)
		if err := <-entered; err != nil {
			t.Error(err)
		}
	})
}
