package redisstreams

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func TestPrefixEndsBeforeStreamThatCannotBeCopied(t *testing.T) {
	const segmentBytes = 10 << 20
	at := func(offset ident.Offset) keyindex.Version { return keyindex.Version{Epoch: 1, Offset: offset} }
	cr := &catalog.Range{}
	for end := ident.Offset(100); end <= 400; end += 100 {
		cr.Segments = append(cr.Segments, catalog.SealedSegment{
			OpenSegment: catalog.OpenSegment{Epoch: 1}, Seal: catalog.Seal{End: end, Bytes: segmentBytes},
		})
	}
	streams := []footprint{{oldest: at(5), bytes: 1 << 10}, {oldest: at(200), bytes: segmentBytes}}
	for space, want := range map[uint64]keyindex.Version{0: {}, 1 << 20: at(200), 2 * segmentBytes: at(400)} {
		got := bestPrefix(&catalog.Topic{Ranges: []*catalog.Range{cr}}, streams, func(bytes uint64) bool { return bytes <= space })
		if got != want {
			t.Errorf("with %d bytes of space the prefix ends at %v, want %v", space, got, want)
		}
	}
}
