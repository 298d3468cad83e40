package queue

import (
	"testing"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func cursorAt(p cursors.Place, gaps ...cursors.Gap) cursors.Cursor {
	return cursors.Cursor{Entries: []cursors.Entry{{KeyRange: keyspace.Full(), Place: p}}, Gaps: gaps}
}

func TestOriginsSurviveStore(t *testing.T) {
	at, origin := keyindex.Place{Range: 1, Offset: 4}, OriginOf([]byte("a"), keyindex.Version{Epoch: 1, Offset: 4})
	s := New(Settings{Ordered: true}, cursorAt(cursors.Place{Range: 1}))
	s.Ingest(1, FetchResult{Records: []FetchedRecord{{Place: at, Key: 7, Origin: origin}}, Next: cursorAt(cursors.Place{Range: 1, Offset: 5})})
	loaded, err := Load(s.HandOver(nil, 1, 1, [8]byte{}), 1, 1)
	if err != nil || loaded.Origin(at) != origin {
		t.Fatalf("loaded %+v, error %v", loaded, err)
	}
}

// The deferred records of a key may be copies, which the reader gets only while its cursor has the gap.
func TestLaggingKeyKeepsItsGap(t *testing.T) {
	gap := cursors.Gap{KeyRange: keyspace.Full(), To: 1, ToEpoch: 1, ToOffset: 4}
	s := New(Settings{Ordered: true}, cursorAt(cursors.Place{Range: 1, Offset: 4}, gap))
	s.MaxPerKey = 1
	s.Ingest(1, FetchResult{
		Records: []FetchedRecord{{Place: keyindex.Place{Range: 1, Offset: 4}, Key: 7}, {Place: keyindex.Place{Range: 1, Offset: 5}, Key: 7}},
		Next:    cursorAt(cursors.Place{Range: 1, Offset: 6}, gap),
	})
	if key := s.Cursor().Share([]keyspace.KeyRange{singlePosition(7)}); !s.HasLaggingKeys() || len(key.Gaps) != 1 {
		t.Errorf("the key's cursor is %+v, want it to lag and to have the gap", key)
	}
}
