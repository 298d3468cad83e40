package queue

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"
)

func deletingExample() []byte {
	s := New(Settings{}, start)
	s.Deleting = true
	return s.Store(nil, 1, day)
}

func TestDeletionOfUnshardedQueueIsStored(t *testing.T) {
	const file = "testdata/deleting.hex"
	if *update {
		if err := os.WriteFile(file, []byte(hex.EncodeToString(deletingExample())+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	want, _ := hex.DecodeString(strings.TrimSpace(string(text)))
	if got := deletingExample(); !bytes.Equal(got, want) {
		t.Errorf("the state is\n%x, want\n%x", got, want)
	}
	if s, err := Load(want, 1, day); err != nil || !s.Deleting || s.IsSharded() {
		t.Errorf("the state loads as %+v: %v", s, err)
	}
}
