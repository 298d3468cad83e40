package catalog

import (
	"bytes"
	"slices"
	"testing"

	"github.com/zeebo/xxh3"

	pb "github.com/quirelog/quire/internal/metadata/catalog/catalogpb"
	"github.com/quirelog/quire/status"
)

// FuzzUnmarshalCommand checks that any input is either rejected with a status code or is the canonical encoding
// of a command, and that applying the command preserves the invariants.
func FuzzUnmarshalCommand(f *testing.F) {
	for _, c := range commands() {
		f.Add(encode(f, c))
	}
	f.Add([]byte{0x08, 0x02})
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := UnmarshalCommand(b)
		if err != nil {
			if code := status.CodeOf(err); code != status.DataCorrupt && code != status.DataNewer {
				t.Fatalf("code %s: %v", code, err)
			}
			return
		}
		var m pb.Command
		if err := m.UnmarshalVT(b); err != nil {
			t.Fatal(err)
		}
		if again, err := marshalCommand(c, m.Version); err != nil || !bytes.Equal(again, b) {
			t.Fatalf("%+v is encoded as %x, %v, not %x", c, again, err, b)
		}
		s := example(t)
		before := snapshot(s)
		_, err = s.Apply(c)
		if err != nil && !slices.EqualFunc(before, snapshot(s), slices.Equal) {
			t.Fatalf("rejected command (%v) changed the state: %+v", err, c)
		}
		if err := s.Check(); err != nil {
			t.Fatalf("after %+v: %v", c, err)
		}
	})
}

// FuzzLoader checks that any chunk, followed by a matching footer, is either rejected with a status code or
// loads as a valid state that encodes to the same bytes.
func FuzzLoader(f *testing.F) {
	for _, s := range []*State{New(), example(f)} {
		chunks := snapshot(s)
		f.Add(chunks[0])
		f.Add(chunks[1])
	}
	older := New().items(SnapshotVersion-1, nil, nil)
	f.Add(marshalChunk(f, 0, slices.Collect(older)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		var chunk pb.SnapshotChunk
		_ = chunk.UnmarshalVT(b) // on failure the loader reports the error
		footer := marshalChunk(t, 1, footerItem(uint64(len(chunk.Items)), xxh3.Hash(b)))
		s, err := load([][]byte{b, footer})
		if err != nil {
			if code := status.CodeOf(err); code != status.DataCorrupt && code != status.DataNewer {
				t.Fatalf("code %s: %v", code, err)
			}
			return
		}
		if err := s.Check(); err != nil {
			t.Fatal(err)
		}
		again := slices.Collect(s.snapshot(chunk.Items[0].GetHeader().GetVersion()))
		if len(again) != 2 || !bytes.Equal(again[0], b) || !bytes.Equal(again[1], footer) {
			t.Fatal("snapshot differs after loading")
		}
	})
}
