package outbox

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
)

var update = flag.Bool("update", false, "rewrite the golden files")

var testStore = ident.TopicID{0xee}

// sampleEntry uses every field of the format.
func sampleEntry() *Entry {
	return &Entry{Reader: "shipping", Input: []byte{1, 2}, Effects: []Effect{
		{Kind: Put, Topic: stock, Key: []byte("tea"), Value: []byte("6"), Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(time.Minute), Keep: true}, Condition: keyindex.Condition{IfVersion: version(2, 9).String()}},
		{Kind: Delete, Topic: stock, Key: []byte{}},
		add("tea", -3),
		{
			Kind: Append, Topic: events, Value: []byte("shipped"), Headers: []record.Header{{Key: "h", Value: []byte("v")}},
			Time: 1_700_000_000_000_000, NotBefore: 1_700_000_001_000_000, Expiry: keyindex.Expiry{At: 1_700_000_002_000_000},
		},
		{Kind: Append, Topic: events, Key: []byte("tea"), Tombstone: true},
	}}
}

func sampleDelivery() *Delivery {
	return &Delivery{
		Store: testStore, Topic: stock, KeyRange: keyspace.Full(), Decided: ID{version(2, 7), 1},
		Items: []Item{{ID{version(2, 7), 1}, new(ifAbsent(put("a", "1")))}, {ID{version(3, 8), 0}, new(put("b", "2"))}},
	}
}

func sampleReceipt() *Receipt {
	return &Receipt{Held: []ID{{version(2, 7), 1}}, Overflowed: []ID{{version(3, 9), 0}, {version(3, 8), 4}}}
}

func sampleApplied() *Applied {
	var a Applied
	a.Replay(&Mark{Source: SourceOf(testStore), KeyRange: lowerHalf, ID: ID{version(2, 7), 1}, Held: true})
	a.Replay(&Mark{Source: SourceOf(testStore), KeyRange: upperHalf, ID: ID{version(3, 8), 0}})
	a.Replay(&Mark{Source: SourceOf(ident.TopicID{0xef}), KeyRange: keyspace.Full(), ID: ID{version(1, 0), 0}})
	return &a
}

func golden(t *testing.T, name string, encoded []byte) []byte {
	t.Helper()
	path := "testdata/" + name
	if *update {
		if err := os.WriteFile(path, encoded, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	stored, err := os.ReadFile(path)
	if err != nil || !bytes.Equal(stored, encoded) {
		t.Fatalf("%s has %x (%v), but the encoding is %x", path, stored, err, encoded)
	}
	return stored
}

func decodesTo[T any](t *testing.T, want T, got T, err error) {
	t.Helper()
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("decoded %+v, %v, want %+v", got, err, want)
	}
}

func TestFormatsMatchGoldenFiles(t *testing.T) {
	entry, err := DecodeEntry(golden(t, "v1-entry.bin", sampleEntry().Encode()))
	decodesTo(t, sampleEntry(), entry, err)
	rejected := &Entry{Reader: "shipping", Rejected: true}
	entry, err = DecodeEntry(golden(t, "v1-rejected.bin", rejected.Encode()))
	decodesTo(t, rejected, entry, err)
	delivery, err := DecodeDelivery(golden(t, "v1-delivery.bin", sampleDelivery().Encode()), stock)
	decodesTo(t, sampleDelivery(), delivery, err)
	receipt, err := DecodeReceipt(golden(t, "v1-receipt.bin", sampleReceipt().Encode()))
	decodesTo(t, sampleReceipt(), receipt, err)
	var applied Applied
	err = applied.Load(golden(t, "v1-applied.bin", sampleApplied().Snapshot().Value))
	decodesTo(t, sampleApplied(), &applied, err)

	d := sampleDelivery()
	mark := d.Mark(lowerHalf, d.Items[0].ID, true)
	fields, keyless := mark.Fields(), d.Position(&Item{d.Items[0].ID, new(appendTo(events, ""))})
	golden(t, "v1-mark.txt", fmt.Appendf(nil, "%x\nkeyless position %x\n", fields, uint64(keyless)))
	if again, ok := MarkOf(&fields); !ok || again != mark {
		t.Errorf("MarkOf = %+v, %v, want %+v", again, ok, mark)
	}
}

func TestDecodersRejectTruncatedAndCorruptInput(t *testing.T) {
	entry, delivery := sampleEntry().Encode(), sampleDelivery().Encode()
	for n := range entry {
		if _, err := DecodeEntry(entry[:n]); !errors.Is(err, ErrCorrupt) {
			t.Errorf("entry truncated to %d bytes: %v", n, err)
		}
	}
	for n := range delivery {
		flipped := slices.Clone(delivery)
		flipped[n] ^= 1
		if _, err := DecodeDelivery(flipped, stock); !errors.Is(err, ErrCorrupt) {
			t.Errorf("delivery with a flipped bit in byte %d: %v", n, err)
		}
	}
}

func FuzzEntry(f *testing.F) {
	f.Add(sampleEntry().Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := DecodeEntry(b)
		if err != nil {
			return
		}
		again, err := DecodeEntry(e.Encode())
		decodesTo(t, e, again, err)
	})
}

func FuzzDelivery(f *testing.F) {
	sample := sampleDelivery().Encode()
	f.Add(sample[:len(sample)-4])
	f.Add(sampleReceipt().Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if d, err := DecodeDelivery(binary.LittleEndian.AppendUint32(slices.Clip(b), checksum(b)), stock); err == nil {
			again, err := DecodeDelivery(d.Encode(), stock)
			decodesTo(t, d, again, err)
		}
		if r, err := DecodeReceipt(b); err == nil {
			again, err := DecodeReceipt(r.Encode())
			decodesTo(t, r, again, err)
		}
	})
}

func FuzzApplied(f *testing.F) {
	f.Add(sampleApplied().Snapshot().Value, []byte("0123456\x0089abcdef"), uint64(3), uint64(9))
	f.Fuzz(func(t *testing.T, value, id []byte, floor, prev uint64) {
		var a, again Applied
		if a.Load(value) != nil {
			return
		}
		fields := batch.Producer{Session: Session, First: FirstSequence, Floor: floor, Prev: prev, KeyRange: upperHalf}
		copy(fields.ID[:], id)
		if m, ok := MarkOf(&fields); ok {
			decodesTo(t, fields, m.Fields(), nil)
			if a.Replay(&m); !a.Has(m.Source, upperHalf.First, m.ID) {
				t.Fatalf("effect %v is not applied after its mark", m.ID)
			}
		}
		a = Merge(new(a.Child(lowerHalf)), new(a.Child(upperHalf)))
		err := again.Load(a.Snapshot().Value)
		decodesTo(t, a.Snapshot(), again.Snapshot(), err)
	})
}
