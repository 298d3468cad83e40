package coordinator_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// produceKeyed appends n records, each with a key of its own.
func (d *session) produceKeyed(prefix string, n int) {
	d.t.Helper()
	b := batch.NewBuilder(batch.Options{})
	for i := range n {
		if err := b.Add(&batch.Record{Key: fmt.Append(nil, prefix, i), Value: []byte("v")}); err != nil {
			d.t.Fatal(err)
		}
	}
	d.append("t", b)
}

func TestClaimReturnsAllReadyRecords(t *testing.T) {
	for _, order := range []string{"none", "key"} {
		t.Run("order="+order, func(t *testing.T) {
			d := open(t, vfs.NewMem())
			d.create("t")
			d.set("order", order)
			claim := func(n uint32, want int) {
				t.Helper()
				if got := len(d.claim(n, time.Hour)); got != want {
					t.Fatalf("claim of %d returned %d records, want %d", n, got, want)
				}
			}
			d.produceKeyed("a", 221)
			claim(10, 10)
			claim(300, 211) // more than the first claim read ahead

			d.produceKeyed("b", 5)
			claim(1, 1)
			d.produceKeyed("c", 1500)
			claim(1000, 1000) // appended after the reader reached the end
			claim(1000, 504)
		})
	}
}

func TestClaimIncludesDueRecordsOfSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := open(t, fs)
		d.create("t")
		d.later("t", "late", time.Hour)
		d.produce("t", "now")
		d.want(d.claim(10, 0), "now/1")
		eventually(t, "a record in the schedule", func() bool { return len(d.pageKeys(0)) > 0 })
		virtual.Sleep(time.Second)
		d.close()
		d = openAt(t, fs, 2*time.Hour)
		d.want(d.claim(10, 0), "now/2", "late/1")
	})
}
