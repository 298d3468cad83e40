package queue

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func TestLetterStoresEncodingIsStable(t *testing.T) {
	s := example()
	for _, number := range []int{63, 2, 63, 0} {
		s.SetLetterStore(SideLetterStore(number))
	}
	if got, want := appendLetterStores(nil, s, moment{}), []byte{1, 0, 3, 64}; !bytes.Equal(got, want) {
		t.Errorf("encoded as %v, want %v", got, want)
	}
	s.DropLetterStore(SharedLetterStore)
	loaded, err := Load(s.HandOver(nil, 1, day, [8]byte{}), 1, day)
	if want := (LetterStores{Current: 1, Former: []LetterStore{3, 64}}); err != nil || !reflect.DeepEqual(loaded.Letters, want) {
		t.Errorf("loaded %+v, %v", loaded, err)
	}
}

func FuzzLetterStores(f *testing.F) {
	for _, seed := range [][]byte{{1, 0, 3, 64}, {0}, {65}, {2, 2}, {1, 3, 2}, {1, 0x80}} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		s, in := &State{}, varint.Scanner{Rest: b}
		if loadLetterStores(&in, s, moment{}); !in.Bad && !bytes.Equal(appendLetterStores(nil, s, moment{}), b) {
			t.Errorf("%v is decoded as %+v", b, s.Letters)
		}
	})
}

func TestShardDoesNotReturnToFormerLetterStore(t *testing.T) {
	before, after, shard := &State{}, &State{}, &State{}
	after.SetLetterStore(SideLetterStore(0))
	shard.ApplySettings(after)
	if shard.ApplySettings(before); !reflect.DeepEqual(shard.Letters, after.Letters) {
		t.Errorf("the shard uses %+v, want %+v", shard.Letters, after.Letters)
	}
}

func TestRecountIncludesConcurrentDeadLettersOnce(t *testing.T) {
	s := New(Settings{}, example().Cursor())
	places := []keyindex.Place{{Range: 1, Offset: 1}, {Range: 1, Offset: 2}, {Range: 1, Offset: 3}, {Range: 1, Offset: 4}}
	var fetched []FetchedRecord
	for _, p := range places {
		fetched = append(fetched, FetchedRecord{Place: p})
	}
	s.Ingest(1, FetchResult{Records: fetched, Next: s.Cursor()})
	for _, p := range places {
		s.markDead(s.records[p], "")
	}
	s.BeginRecount()
	s.CountLetter(keyindex.Place{Range: 1}) // an old letter
	s.CountLetter(places[0])
	for _, p := range places[:3] { // the scan sees the first while it is written, the second afterwards, and the third never
		s.MarkDeadLettered(p)
	}
	s.CountLetter(places[1])
	s.CountLetter(places[3]) // still being written at the end
	if !s.FinishRecount(0) || s.Dead != 4 {
		t.Errorf("the count is %d, want 4", s.Dead)
	}
}
