package catalog

import (
	"errors"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
)

func TestObjectWithHugeIndexIsRejected(t *testing.T) {
	id := ObjectID{Owner: ident.Incarnation{1}, Segment: 1, Attempt: ident.Incarnation{2}}
	for indexBytes, valid := range map[uint64]bool{6 << 20: true, maxObjectIndexBytes + 1: false, 1 << 50: false} {
		o := Object{ObjectID: id, IndexAt: 100, Size: 100 + indexBytes}
		g := SealedSegment{OpenSegment: OpenSegment{ID: id.Segment}, Object: &o}
		if err := g.checkStorage(); (err == nil) != valid {
			t.Errorf("loading an index of %d bytes: got %v, want valid=%t", indexBytes, err, valid)
		}
		if _, err := (CommitUpload{Object: o}).apply(&State{}); !valid && !errors.Is(err, ErrMalformed) {
			t.Errorf("committing an index of %d bytes: got %v, want ErrMalformed", indexBytes, err)
		}
	}
}
