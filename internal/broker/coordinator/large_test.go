package coordinator_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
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
