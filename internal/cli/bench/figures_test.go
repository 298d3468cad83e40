package bench

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/status"
)

func TestQuantilesMergeAllWorkers(t *testing.T) {
	l := NewLatencies()
	for i := range 1000 {
		l.Add(i, time.Duration(i+1)*time.Microsecond)
	}
	q := l.Quantiles()
	near := func(got, want float64) bool { return got > want*0.998 && got < want*1.002 }
	if !near(q.P50, 500) || !near(q.P99, 990) || !near(q.P999, 999) || !near(q.Max, 1000) {
		t.Errorf("wrong quantiles for 1 to 1000 µs: %+v", q)
	}
}

func TestLatencyIsClampedToMax(t *testing.T) {
	l := NewLatencies()
	l.Add(0, time.Hour)
	if q := l.Quantiles(); q.Max < micros(maxLatency)*0.99 {
		t.Errorf("one hour was recorded as %g µs", q.Max)
	}
}

const metricsText = `# HELP quire_fsync_seconds Time of one fsync or fdatasync.
# TYPE quire_fsync_seconds histogram
quire_fsync_seconds_bucket{kind="journal",le="+Inf"} 17
quire_fsync_seconds_count{kind="journal"} 17
quire_fsync_seconds_count{kind="direct"} 3
quire_fsync_seconds_count{kind="meta"} 5
process_cpu_seconds_total 1.5
quire_produce_bytes_total 4e+06
`

func TestSyncsAreCountedByReason(t *testing.T) {
	after, err := parseMetrics(strings.NewReader(metricsText))
	if err != nil {
		t.Fatal(err)
	}
	u := usage{before: metricValues{meterCPU: 0.5, meterSyncs("journal"): 7}, after: after}
	by, all := u.syncs()
	if all != 13 || by["journal"] != 10 || by["direct"] != 3 || by["checkpoint"] != 0 {
		t.Errorf("%d syncs: %v", all, by)
	}
	if u.cpu() != time.Second {
		t.Errorf("%s of CPU time, want 1s", u.cpu())
	}
	if got := u.flushBytes(); got != 4_000_000/13 {
		t.Errorf("flushBytes() = %d, want 4000000/13", got)
	}
}

func TestInvalidMetricsAreRejected(t *testing.T) {
	if _, err := parseMetrics(strings.NewReader("<html> <body>\n")); err == nil {
		t.Error("parseMetrics accepted an HTML page")
	}
}

func TestInvalidSettingsAreRejected(t *testing.T) {
	tests := []struct {
		shape  string
		change func(*Settings)
		want   string
	}{
		{Produce, func(s *Settings) { s.Payload = 7 }, "--payload"},
		{Produce, func(s *Settings) { s.Payload = 2 << 20 }, "--payload"},
		{Produce, func(s *Settings) { s.Keys = 0 }, "--keys"},
		{Produce, func(s *Settings) { s.InFlight = 257 }, "--in-flight"},
		{Produce, func(s *Settings) { s.Topics = 0 }, "--topics"},
		{Produce, func(s *Settings) { s.Compression = "gzip" }, "--compression"},
		{Produce, func(s *Settings) { s.Rate = -1 }, "--rate"},
		{Produce, func(s *Settings) { s.Duration = 0 }, "--records or --duration is required"},
		{Fetch, func(s *Settings) { s.Readers = 0 }, "--readers"},
		{Fetch, func(s *Settings) { s.Cold, s.OwnBroker = true, false }, "--cold"},
		{Fanout, func(s *Settings) { s.Subscribers = 0 }, "--subscribers"},
		{Fanout, func(s *Settings) { s.Topics = 2 }, "one topic"},
		{Recovery, func(s *Settings) { s.OwnBroker = false }, "cannot be used with --addr"},
		{Queue, func(s *Settings) { s.Batch = 1001 }, "--batch"},
		{Queue, func(s *Settings) { s.Records = 0 }, "--records"},
		{Group, func(s *Settings) { s.Members = 0 }, "--members"},
		{Groups, func(s *Settings) { s.PollEvery = 0 }, "--poll-every"},
	}
	for _, tt := range tests {
		s := Defaults(tt.shape)
		s.OwnBroker = true
		x, err := workloadByName(tt.shape)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.complete(&x); err != nil {
			t.Errorf("%s: the defaults: %v", tt.shape, err)
		}
		tt.change(&s)
		err = s.complete(&x)
		if status.CodeOf(err) != status.UsageError || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", tt.shape, err, tt.want)
		}
	}
}

// BenchmarkSyncsBesideACopy measures the latency of a 4 KiB sync, first on an idle disk and then while another
// file is written and synced at 100 MiB/s. This is a lower bound on how much compaction at that rate slows down
// puts.
func BenchmarkSyncsBesideACopy(b *testing.B) {
	const perSecond, piece = 100 << 20, 1 << 20
	syncs := func(when string, f vfs.File) error {
		times, sync := NewLatencies(), smallSync(f)
		for began := time.Now(); time.Since(began) < 2*time.Second; {
			start := time.Now()
			if err := sync(); err != nil {
				return err
			}
			times.Add(0, time.Since(start))
		}
		q := times.Quantiles()
		b.ReportMetric(q.P50, when+"-p50-µs")
		b.ReportMetric(q.P99, when+"-p99-µs")
		return nil
	}
	copying := func(ctx context.Context, f vfs.File) error {
		block := make([]byte, piece)
		pace, began := paceOf(0, 1, perSecond/piece), time.Now()
		for n := uint64(0); ; n++ {
			if _, ok := pace.wait(ctx.Done(), n, time.Since(began)); !ok || ctx.Err() != nil {
				return nil
			}
			if _, err := f.WriteAt(block, int64(n)*piece); err != nil {
				return err
			}
			if err := f.SyncData(); err != nil {
				return err
			}
		}
	}
	for b.Loop() {
		err := withPrepared(b.TempDir(), 2, func(files []vfs.File) error {
			if err := syncs("quiet", files[0]); err != nil {
				return err
			}
			ctx, stop := context.WithCancel(b.Context())
			defer stop()
			var copies errgroup.Group
			copies.Go(func() error { return copying(ctx, files[1]) })
			err := syncs("during", files[0])
			stop()
			return errors.Join(err, copies.Wait())
		})
		if err != nil {
			b.Fatal(err)
		}
	}
}
