package batch

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/record"
)

// Picking from an Unpacked gives the same result as picking from the encoded batch.
func TestUnpackedPickMatchesPick(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := NewBuilder(Options{Compression: Compression(rapid.IntRange(0, 2).Draw(t, "compression"))})
		for range rapid.IntRange(1, 20).Draw(t, "records") {
			r := record.Record{Key: rapid.SliceOfN(rapid.Byte(), 1, 3).Draw(t, "key"), Value: make([]byte, rapid.IntRange(0, 300).Draw(t, "value"))}
			if rapid.Bool().Draw(t, "headers") {
				r.Headers = []record.Header{{Key: "h", Value: []byte("v")}}
			}
			if err := b.AddRecord(&r); err != nil {
				t.Fatal(err)
			}
		}
		raw := bytes.Clone(b.Finish())
		Stamp{Epoch: 3, Base: 1000, UserBefore: 900, AppendTime: 5}.Apply(raw)
		lane := func(v *View) ident.Position { return ident.Position(v.Key[0] % 4) }
		u, err := Unpack(raw, lane)
		if err != nil {
			t.Fatal(err)
		}
		skip, take := rapid.IntRange(0, 20).Draw(t, "skip"), rapid.IntRange(0, 20).Draw(t, "take")
		room := Budget{Records: rapid.IntRange(1, 20).Draw(t, "room"), Bytes: rapid.IntRange(100, 5000).Draw(t, "bytes")}
		var want, got [3]Picked
		passed, err := Pick(raw, skip, take, room, want[:], func(v *View) int { return int(lane(v)) - 1 })
		if err != nil {
			t.Fatal(err)
		}
		if n := u.Pick(skip, take, room, got[:], func(at ident.Position) int { return int(at) - 1 }); n != passed {
			t.Fatalf("passed %d, want %d", n, passed)
		}
		for i := range want {
			if got[i].Count != want[i].Count || !bytes.Equal(got[i].Batch, want[i].Batch) {
				t.Fatalf("batch %d has %d records, want %d", i, got[i].Count, want[i].Count)
			}
		}
	})
}

func TestUnpackRejectsCorruptBatch(t *testing.T) {
	b := golden(t, "plain")
	b[len(b)-1] ^= 1
	if _, err := Unpack(b, func(*View) ident.Position { return 0 }); err == nil {
		t.Error("Unpack succeeded, want an error")
	}
}
