package coordinator_test

import (
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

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
