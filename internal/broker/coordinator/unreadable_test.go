package coordinator_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// scheduled opens a broker whose queue has n scheduled records that are due, and returns their schedule keys.
func scheduled(t *testing.T, n int) (d *session, keys [][]byte) {
	t.Helper()
	withoutRuns(t)
	fs := vfs.NewMem()
	d = open(t, fs)
	d.create("t")
	for i := range n {
		d.later("t", fmt.Sprint("late", i), 20*time.Minute+time.Duration(i)*time.Second)
	}
	d.want(d.claim(1, 0))
	eventually(t, "all are in the schedule", func() bool { return d.delayedAtRest() == uint64(n) })
	d.close()
	d = openAt(t, fs, 25*time.Minute)
	schedule, err := d.StateStore(t.Context(), "_quire.delayed")
	if err != nil {
		t.Fatal(err)
	}
	there, err := schedule.Scan(t.Context(), nil, nil, n)
	if err != nil || len(there.Items) != n {
		t.Fatalf("the schedule has %d records, %v", len(there.Items), err)
	}
	for i := range there.Items {
		keys = append(keys, there.Items[i].Key)
	}
	return d, keys
}

// damage overwrites a scheduled record with bytes that cannot be decoded.
func (d *session) damage(key []byte) {
	d.t.Helper()
	schedule, err := d.StateStore(d.t.Context(), "_quire.delayed")
	if err == nil {
		err = schedule.Write(kv.Change{Key: key, Value: []byte{0xff}})
	}
	if err != nil {
		d.t.Fatal(err)
	}
}

func TestUnreadableRecordDoesNotBlockClaims(t *testing.T) {
	for _, c := range []struct {
		what string
		had  bool // all records were delivered once before one was damaged
		want []string
	}{
		{"before it is due", false, []string{"late1/1", "late2/1"}},
		{"after it was given back", true, []string{"late1/2", "late2/2"}},
	} {
		t.Run(c.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, keys := scheduled(t, 3)
				if c.had {
					var all []*quirev1.QueueRecord
					for len(all) < 3 {
						all = append(all, d.await(3)...)
					}
					d.damage(keys[0])
					d.settle(nack, all...)
				} else {
					d.damage(keys[0])
				}
				var got []*quirev1.QueueRecord
				for len(got) < 2 {
					more := d.await(3)
					if len(more) == 0 {
						t.Fatal("claim returned no records")
					}
					got = append(got, more...)
				}
				d.want(got, c.want...)
				if depth := d.describe().Depth; depth != 3 {
					t.Errorf("%d records are left, want 3", depth)
				}
			})
		})
	}
}

func TestUnreadableRecordDoesNotBlockDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, keys := scheduled(t, 4)
		var all []*quirev1.QueueRecord
		for len(all) < 4 {
			all = append(all, d.await(4)...)
		}
		d.damage(keys[0])
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, all[:3]...)
		eventually(t, "the others are dead letters", func() bool { return len(d.dead()) == 2 })
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, all[3])
		eventually(t, "a later one is a dead letter", func() bool { return len(d.dead()) == 3 })
	})
}
