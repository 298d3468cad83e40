package coordinator_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func TestLateCopyDoesNotReviveDelayedJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withoutRuns(t)
		fs := vfs.NewMem()
		d, b := openFaulty(t, fs)
		d.create("t")
		job := "the delayed job"
		b.holdValue.Store(&job)
		d.later("t", job, time.Hour)
		d.want(d.claim(1, 0))
		applyLateCopy := <-b.held
		eventually(t, "the job in the schedule", func() bool { return d.delayedAtRest() == 1 })
		b.skew.Store(int64(2 * time.Hour))
		claimed := d.await(1)
		d.want(claimed, job+"/1")
		d.settle(ack, claimed...)

		applyLateCopy()
		d.close()
		d = openAt(t, fs, 2*time.Hour) // the next coordinator reads the whole schedule
		d.want(d.claim(1, 0))
	})
}

func TestLateWriteDoesNotReviveDeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, b := openFaulty(t, vfs.NewMem())
		d.create("t")
		job := "the poison job"
		b.holdValue.Store(&job)
		d.produce("t", job)
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, d.await(1)...)
		applyLateWrite := <-b.held
		eventually(t, "a dead letter", func() bool { return len(d.dead()) == 1 })
		ask[*quirev1.SettleDeadLettersResponse](d, wire.TypeSettleDeadLettersRequest,
			&quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: []string{d.dead()[0].Id}})

		applyLateWrite()
		if letters := d.dead(); len(letters) > 0 {
			t.Errorf("discarded dead letter is back: %v", letters)
		}
	})
}
