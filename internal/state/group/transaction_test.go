package group

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
)

// stateWithTransaction returns the stored state of a group whose member 7 has committed one transaction.
func stateWithTransaction(t testing.TB) []byte {
	graph := cursors.Graph{Next: 2, Ranges: []cursors.Range{{ID: 1, KeyRange: keyspace.Full(), First: 1, StartEpoch: 1}}}
	s := New(graph.Start(ident.TopicID{1}))
	m, _ := s.Join(1, 7, "", time.Second)
	share, tx := s.Assignment(m), Transaction{Number: 1, Digest: 0x0102}
	share.Entries[0].Place.Offset = 5
	if err := s.Reserve(m, tx, m.Generation, share); err != nil {
		t.Fatal(err)
	}
	if err := s.CommitReserved(2, m, tx, share); err != nil {
		t.Fatal(err)
	}
	return s.Append(nil)
}

func TestLastTransactionIsStored(t *testing.T) {
	stored := stateWithTransaction(t)
	if got, want := hex.EncodeToString(stored), "0401070102010000000000000502"; !strings.HasPrefix(got, want) {
		t.Errorf("state is %s, want the prefix %s", got, want)
	}
	s, err := Load(stored, 0)
	if err != nil || s.Find(7).LastTransaction() != (Transaction{1, 0x0102}) {
		t.Errorf("loaded %v, %v", s, err)
	}
}

func FuzzLoad(f *testing.F) {
	f.Add(stateWithTransaction(f))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := Load(b, 0)
		if err != nil {
			return
		}
		stored := s.Append(nil)
		if again, err := Load(stored, 0); err != nil || !bytes.Equal(again.Append(nil), stored) {
			t.Errorf("state %x does not survive being stored: %v", b, err)
		}
	})
}
