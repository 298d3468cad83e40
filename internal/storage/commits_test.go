package storage

import (
	"bytes"
	"encoding/hex"
	"maps"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

const goldenCommits = "51434d540100000001000000000000000000000000000000030000000000000014000000000000000700000000000000640000000000000085e4cacf"

func TestCommitsFormatIsStable(t *testing.T) {
	offsets, store := Commits{7: 100, 3: 20}, ident.StoreID{1}
	b := encodeCommits(offsets, store)
	if got := hex.EncodeToString(b); got != goldenCommits {
		t.Errorf("encoded as %s", got)
	}
	if got := decodeCommits(b, store); !maps.Equal(got, offsets) {
		t.Errorf("decoded as %v", got)
	}
	if got := decodeCommits(b, ident.StoreID{2}); got != nil {
		t.Errorf("another store's file was accepted: %v", got)
	}
	for i := range b {
		damaged := bytes.Clone(b)
		damaged[i] ^= 1
		if decodeCommits(damaged, store) != nil || decodeCommits(b[:i], store) != nil {
			t.Errorf("damage at byte %d was accepted", i)
		}
	}
}

func TestSavedCommitsSurviveCrash(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	s := openTest(t, fs)
	defer s.Close()
	offsets := Commits{7: 100}
	if err := s.SaveCommits(offsets); err != nil {
		t.Fatal(err)
	}
	again := openTest(t, fs.Crash(faultfs.CrashOptions{}))
	defer again.Close()
	if got := again.SavedCommits(); !maps.Equal(got, offsets) {
		t.Errorf("after the crash: %v, want %v", got, offsets)
	}
}

func FuzzDecodeCommits(f *testing.F) {
	store := ident.StoreID{1}
	golden := encodeCommits(Commits{7: 100, 3: 20}, store)
	f.Add(golden[:len(golden)-4])
	f.Fuzz(func(t *testing.T, body []byte) {
		e := encoder{b: bytes.Clone(body)}
		e.appendChecksum(0)
		offsets := decodeCommits(e.b, store)
		if again := decodeCommits(encodeCommits(offsets, store), store); !maps.Equal(again, offsets) {
			t.Errorf("%v is decoded as %v after encoding", offsets, again)
		}
	})
}
