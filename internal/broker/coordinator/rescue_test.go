package coordinator_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// Each shard gets its rescued and redriven records back, and no copy outlives its job.
func TestShardedQueueOfCacheLeavesNoCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openTrio(t, vfs.NewMem(), 0)
		if _, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Cache, nil); err != nil {
			t.Fatal(err)
		}
		d.set("order", "key")
		d.cut()
		old, current := oneEach('a', "1"), oneEach('a', "2")
		d.produce("t", old...)
		leased := d.wantAll(old...)
		d.produce("t", current...)
		virtual.Sleep(2 * time.Second)
		if err := d.Topics.Admin().CompactTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the trim", func() bool { return d.start() > 0 })
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, leased...)
		var ids []string
		for _, l := range d.dead() {
			ids = append(ids, l.Id)
		}
		later := d.wantAll(current...)
		ask[*quirev1.SettleDeadLettersResponse](d, wire.TypeSettleDeadLettersRequest,
			&quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: ids, Redrive: true})
		d.wantAll() // each key still has a leased record
		d.settle(ack, later...)
		d.settle(ack, d.wantAll(old...)...)
		virtual.Sleep(31 * time.Second)
		d.wantAll()
		d.awaitEmpty("_quire.dead")
	})
}
