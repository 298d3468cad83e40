package group

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
)

// The state written on every commit stays small even if every member is at a different offset.
func TestEncodedStateStaysSmall(t *testing.T) {
	for _, test := range []struct{ members, most int }{{8, 2000}, {50, 8000}, {MaxMembers, 1_000_000}} {
		s := New(cursors.Cursor{Topic: topic, Entries: []cursors.Entry{{KeyRange: keyspace.Full(), Place: cursors.Place{Range: 1, Epoch: 1}}}})
		now := time.Duration(0)
		follow := func() {
			now += time.Second
			for _, m := range s.Members() {
				if _, _, err := s.Heartbeat(now, m.ID, m.Generation); err != nil {
					t.Fatal(err)
				}
			}
		}
		for id := range uint64(test.members) {
			if _, err := s.Join(now, id*0x9e3779b97f4a7c15+1, "worker", time.Hour); err != nil {
				t.Fatal(err)
			}
			if test.members <= 50 || id%1000 == 0 {
				follow()
			}
		}
		for range 3 {
			follow()
		}
		for i, m := range s.Members() {
			if i > 500 {
				break // the other members can stay at the start
			}
			share := s.Assignment(m)
			for j := range share.Entries {
				if e := &share.Entries[j]; !e.Unassigned() {
					e.Place.Offset = ident.Offset(1_000_000_000 + i*1237%100_000)
				}
			}
			if err := s.Commit(m, share); err != nil {
				t.Fatal(err)
			}
		}
		state := s.Append(nil)
		if len(state) > test.most {
			t.Errorf("%d members: %d bytes, with %d entries", test.members, len(state), len(s.cursor.Entries))
		}
		again, err := Load(state, now)
		if err != nil || len(again.Members()) != test.members || hex.EncodeToString(again.Append(nil)) != hex.EncodeToString(state) {
			t.Errorf("state with %d members does not round-trip: %v", test.members, err)
		}
	}
}
