package client

import (
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// CounterChange is what a job of a queue on a counter topic did to its key.
type CounterChange struct {
	// Delta is the amount that was added, and Sum is the counter's value afterwards.
	Delta, Sum int64
	// Checkpoint is set if compaction removed adds before the queue had read them. The job then has the sum that
	// includes them, and no Delta.
	Checkpoint bool
}

// counterChangeOf returns nil unless r is an add or a checkpoint of a counter.
func counterChangeOf(r *quirev1.QueueRecord) *CounterChange {
	if !r.Counter {
		return nil
	}
	rec := recordOf(r)
	change, _ := jsonl.ParseCounterChange(&rec) // the broker wrote it
	return &CounterChange{Delta: change.Delta, Sum: change.Sum, Checkpoint: change.Checkpoint}
}
