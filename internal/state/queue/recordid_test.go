package queue

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Applications store record IDs in their databases, so the encoding must never change.
func TestRecordIDIsStable(t *testing.T) {
	topic, p := ident.TopicID{1, 2, 3}, keyindex.Place{Range: 7, Offset: 300}
	id := RecordID(topic, p, 1_700_000_000_000_000)
	if want := "iB6wCrTU0oZvtl4s"; id != want {
		t.Errorf("%s, want %s", id, want)
	}
	for what, other := range map[string]string{
		"range":  RecordID(topic, keyindex.Place{Range: 8, Offset: 300}, 1_700_000_000_000_000),
		"offset": RecordID(topic, keyindex.Place{Range: 7, Offset: 301}, 1_700_000_000_000_000),
		"time":   RecordID(topic, p, 1_700_000_000_000_001),
		"topic":  RecordID(ident.TopicID{1, 2, 4}, p, 1_700_000_000_000_000),
	} {
		if other == id {
			t.Errorf("the id does not depend on the %s", what)
		}
	}
}

func TestReasonIsTruncatedToValidUTF8(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"no such address", "no such address"},
		{"caf\xe9", "caf?"},
		{"", ""},
		{strings.Repeat("a", MaxReason), strings.Repeat("a", MaxReason)},
		{strings.Repeat("a", MaxReason+1), strings.Repeat("a", MaxReason-3) + "…"},
		{strings.Repeat("語", MaxReason), strings.Repeat("語", (MaxReason-3)/3) + "…"},
	} {
		got := SanitizeReason(c.text)
		if got != c.want || len(got) > MaxReason || !utf8.ValidString(got) {
			t.Errorf("%.20q… became %q", c.text, got)
		}
	}
	if got := SanitizeReason(strings.Repeat("\xff", 5000)); len(got) > MaxReason || !utf8.ValidString(got) {
		t.Errorf("%q", got)
	}
}
