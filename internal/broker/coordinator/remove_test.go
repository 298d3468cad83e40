package coordinator_test

import (
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestQueueIsDeletedAfterTombstoneHasExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.create("t")
		d.create("later")
		d.produce("t", "a1")
		d.settle(ack, d.claim(1, 0)[0])
		later, err := d.Topics.Lookup("later")
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		remove := catalog.DeleteTopic{Topic: later.ID(), Deleted: d.Topics.Clock().Timestamp().Add(catalog.TombstoneLifetime), TombstoneSeconds: 1}
		if _, err := d.Topics.Propose(t.Context(), remove); err != nil {
			t.Fatal(err)
		}
		d.awaitEmpty("_quire.readers")
	})
}
