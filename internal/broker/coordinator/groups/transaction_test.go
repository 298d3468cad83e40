package groups

import (
	"encoding/hex"
	"testing"
)

func TestInputKeepsItsStoredForm(t *testing.T) {
	if got, want := hex.EncodeToString(encodeGroupInput(300, 2, "abc")), "ac0202616263"; got != want {
		t.Errorf("input is encoded as %s, want %s", got, want)
	}
}

func FuzzGroupInput(f *testing.F) {
	f.Add(encodeGroupInput(300, 2, "abc"))
	f.Fuzz(func(t *testing.T, b []byte) {
		member, number, cursor := decodeGroupInput(b)
		if m, n, c := decodeGroupInput(encodeGroupInput(member, number, cursor)); m != member || n != number || c != cursor {
			t.Errorf("input %x decodes as %d, %d, %q, and then as %d, %d, %q", b, member, number, cursor, m, n, c)
		}
	})
}
