package logreader

import (
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func TestRecordsAtReadsBatchOnceForAscendingOffsets(t *testing.T) {
	c := newFakeCluster(t)
	c.produce("a", "b", "c", "d")
	c.produce("e", "f")
	var places []keyindex.Place
	for _, offset := range []ident.Offset{0, 1, 3, 4, 5, 2, 2} {
		places = append(places, keyindex.Place{Range: 1, Offset: offset})
	}
	got := make([]string, len(places))
	err := c.log.Segments().RecordsAt(t.Context(), places, func(i int, _ *batch.Header, v *batch.View) { got[i] = string(v.Value) })
	if want := []string{"a", "b", "d", "e", "f", "c", "c"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q and error %v, want %q", got, err, want)
	}
	if c.reads != 4 {
		t.Errorf("read %d batches, want 4", c.reads)
	}
}
