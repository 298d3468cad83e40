package bench

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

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
