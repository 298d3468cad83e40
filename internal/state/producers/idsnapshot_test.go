package producers

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/quirelog/quire/internal/format/batch"
)

const goldenIDs = "testdata/v1-ids.bin"

// The golden file also pins the digests, which are stored.
func TestIDsMatchGoldenFile(t *testing.T) {
	s := newWindowed()
	s.Remember(messagesNo(1, 2), 3, 10, t0)
	s.RememberKeyWrite(KeyWriteID([]byte("job"), []byte("total"), 2), Place{Epoch: 3, Offset: 12, AppendTime: t0 + 1000, Sum: -5})
	var got []byte
	for part := range s.messages.parts(t0, &s.Policy) {
		got = part.Value
	}
	if _, err := os.Stat(goldenIDs); *addGolden && errors.Is(err, os.ErrNotExist) {
		if err := os.WriteFile(goldenIDs, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(goldenIDs); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the IDs are encoded as %x, want %x (%v)", got, want, err)
	}
}

func TestDamagedIDsAreRejected(t *testing.T) {
	golden, err := os.ReadFile(goldenIDs)
	if err != nil {
		t.Fatal(err)
	}
	for key, values := range map[string][][]byte{
		IDsKey:      {nil, {2}, {1, 1}, {1, 0, 0xff, 0xff, 0xff, 0x7f, 0, 0, 0, 0}, golden[:len(golden)-1], append(golden, 0)},
		MessagesKey: {nil, {2}, {1, 0}},
		FenceKey:    {nil, {2}},
	} {
		for _, value := range values {
			b := batch.NewBuilder(batch.Options{Kind: batch.Control})
			if err := b.Add(&batch.Record{Key: []byte(key), Value: value}); err != nil {
				t.Fatal(err)
			}
			if err := newWindowed().Replay(b.Finish()); !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s %x: %v", key, value, err)
			}
		}
	}
}

func FuzzIDs(f *testing.F) {
	golden, err := os.ReadFile(goldenIDs)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(golden)
	f.Fuzz(func(t *testing.T, b []byte) {
		s := newWindowed()
		if s.replayIDs(b) != nil {
			return
		}
		s.messages = s.takeLoaded()
		if got := reload(t, s, t0); got.Messages() != s.Messages() {
			t.Fatalf("%d IDs are reloaded as %d", s.Messages(), got.Messages())
		}
		s.Expire(t0)
	})
}
