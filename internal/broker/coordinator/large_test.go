package coordinator_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/record"
)

// large returns n values of the given size, each with a distinct prefix.
func large(n, size int) (list []string) {
	for i := range n {
		list = append(list, fmt.Sprintf("%03d", i)+strings.Repeat("x", size-3))
	}
	return list
}

// A claim leases only the records that fit in its response, even if they are large or were not prefetched.
func TestClaimLeasesOnlyRecordsThatFitResponse(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	d.create("t")
	const size, records = 1_000_000, 20
	for _, v := range large(records, size) {
		d.produce("t", v)
	}
	attempts := map[string]int{}
	claim := func() (bytes int) {
		t.Helper()
		for _, r := range d.claim(100, time.Minute) {
			bytes += len(r.Value)
			if attempts[string(r.Value[:3])]++; int(r.Attempt) != attempts[string(r.Value[:3])] {
				t.Errorf("record %s was delivered %d times, but Attempt = %d", r.Value[:3], attempts[string(r.Value[:3])], r.Attempt)
			}
		}
		if bytes < size || bytes > 9_000_000 {
			t.Errorf("claim returned %d bytes, want between one record and 9 MB", bytes)
		}
		return bytes
	}
	for got := 0; got < records*size; {
		got += claim()
	}
	d.close()
	d = open(t, fs) // the records are open, but their payloads are not in memory
	for got := 0; got < records*size; {
		got += claim()
	}
	for v, n := range attempts {
		if n != 2 {
			t.Errorf("record %s was delivered %d times, want 2", v, n)
		}
	}
}

func (d *session) gauge(name string) float64 {
	d.t.Helper()
	families, err := d.Registry().(prometheus.Gatherer).Gather()
	if err != nil {
		d.t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	d.t.Fatalf("metric %s not found", name)
	return 0
}

// Records of the maximum size can be dead-lettered, redriven and delayed like any other.
func TestLargestRecordsCanBeDeadLetteredAndDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := open(t, fs)
		if _, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"max-value-bytes": "8128KiB"}); err != nil {
			t.Fatal(err)
		}
		value := strings.Repeat("x", record.MaxValueBound)
		whole := func(r *quirev1.QueueRecord) bool { return string(r.Value) == value }
		d.produce("t", value, "small")
		for range 2 {
			d.settle(quirev1.SettleRequest_VERDICT_REJECT, d.await(1)...)
		}
		var dead []*quirev1.DeadLetter
		eventually(t, "two dead letters", func() bool { dead = d.dead(); return len(dead) == 2 })
		d.later("t", value, 20*time.Minute)
		d.want(d.claim(1, 0))
		eventually(t, "one in the schedule", func() bool { return d.delayedAtRest() == 1 })
		d.close()
		d = openAt(t, fs, 25*time.Minute)
		late := d.await(1)
		if len(late) != 1 || !whole(late[0]) {
			t.Fatalf("%d delayed records", len(late))
		}
		d.settle(ack, late...)
		if dead = d.dead(); len(dead) != 2 || !whole(dead[0].Record) {
			t.Fatalf("%d dead letters after a restart", len(dead))
		}
		redrive := &quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: []string{dead[0].Id}, Redrive: true}
		if res := ask[*quirev1.SettleDeadLettersResponse](d, wire.TypeSettleDeadLettersRequest, redrive); len(res.Unknown) > 0 {
			t.Error("redrive of the large dead letter failed")
		}
		again := d.await(1)
		if len(again) != 1 || !whole(again[0]) {
			t.Fatalf("%d records are redriven", len(again))
		}
		d.settle(ack, again...)
		for _, name := range []string{statestore.SideStore(0), statestore.Schedule} {
			keys, err := d.StateStore(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			if left, err := keys.Scan(t.Context(), []byte{0xff}, nil, 10); err != nil || len(left.Items) > 0 {
				t.Errorf("%s still stores %d values of acknowledged records, %v", name, len(left.Items), err)
			}
		}
	})
}
