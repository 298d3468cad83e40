package bench

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestRequestWorkloadsReportBaselineRatio(t *testing.T) {
	opts := serve(t)
	opts.Dir, opts.FloorTime = t.TempDir(), 20*time.Millisecond
	for _, shape := range []string{Cache, Counter, Queue} {
		s := shortSettings(shape, func(s *Settings) {
			s.Keys, s.Connections, s.Batch = 100, 3, 2
			if shape != Queue {
				s.Records, s.Duration = 0, 20*time.Millisecond
			}
		})
		r, err := Run(t.Context(), shape, s, opts)
		if err != nil {
			t.Fatal(shape, err)
		}
		if r.RateToAnswered == nil || *r.RateToAnswered <= 0 {
			t.Errorf("%s: no ratio to %+v", shape, r.Floor)
		}
		if shape != Queue && (r.WritesToAnswered == nil || *r.WritesToAnswered <= 0) {
			t.Errorf("%s: no ratio of writes to %+v", shape, r.Floor)
		}
	}
}

// brokenDisk is a file whose syncs fail.
type brokenDisk struct{ vfs.File }

var errDisk = errors.New("the disk is broken")

func (brokenDisk) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }
func (brokenDisk) SyncData() error                        { return errDisk }

func TestBaselineServerStopsOnDiskError(t *testing.T) {
	e := exchange{callers: 4, connections: 1, steps: []request{{responseBytes: 10}, {requestBytes: 10, synced: true}}}
	if _, err := e.run(t.Context().Done(), brokenDisk{}); !errors.Is(err, errDisk) {
		t.Errorf("%v, want %v", err, errDisk)
	}
}
