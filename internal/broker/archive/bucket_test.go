package archive

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/faultbucket"
)

func TestSizeInManifestDoesNotDetermineMemory(t *testing.T) {
	bucket := faultbucket.New()
	files, want := &bucketFiles{bucket: bucket}, bytes.Repeat([]byte("abc"), extentBytes/2)
	g := &catalog.SealedSegment{OpenSegment: catalog.OpenSegment{ID: 1}, Seal: catalog.Seal{Bytes: 1 << 60}}
	bucket.Set(files.key(segmentDir, segmentName(g.ID)), want)
	r, _, err := files.openSegment(t.Context(), storedSegment{SealedSegment: g}, false)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if got, err := io.ReadAll(r); !bytes.Equal(got, want) || err == nil || !strings.Contains(err.Error(), "truncated") {
		t.Errorf("read %d bytes and %v, want %d and an error about a truncated object", len(got), err, len(want))
	}
}
