package logreader

import (
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/status"
)

func TestValueSearchComparesBytesOrFoldedText(t *testing.T) {
	for _, c := range []struct {
		text, value   string
		exact, folded bool
	}{
		{"", "", true, true},
		{"ada", `{"to":"ada@example.com"}`, true, true},
		{"aDa", "to ADA", false, true},
		{"münchen", "MÜNCHEN", false, true},
		{"ΟΔΟΣ", "οδος", false, true},
		{"a.c", "abc", false, false},
		{"\xff", "a\xffb", true, true},
		{"\xff", "a\xfeb\ufffd", false, false},
	} {
		for ignoreCase, want := range map[bool]bool{false: c.exact, true: c.folded} {
			m := newValueMatcher(ValueSearch{[]byte(c.text), ignoreCase})
			if got := m.matches([]byte(c.value)); got != want {
				t.Errorf("%q in %q, ignoring case %v: got %v", c.text, c.value, ignoreCase, got)
			}
		}
	}
}

func TestValueSearchContinuesWithoutSkippingOrRepeating(t *testing.T) {
	c := newFakeCluster(t)
	c.produce("a=hit 1", "a=miss", "a=hit 2", "a=miss")
	c.split(1)
	c.produce("a=miss", "a=hit 3", "a=miss")
	req := BackwardRequest{Before: Start{Kind: StartEnd}, Search: ValueSearch{Text: []byte("hit")}, MaxRecords: 1}
	var found []string
	for scanned, done := uint64(0), false; !done; {
		page, err := c.log.Browser().ReadBackward(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		for _, item := range page.Items {
			found = append(found, string(item.Value))
		}
		if scanned += page.ScannedRecords; scanned+page.Remaining != 7 || page.ScannedTo == 0 {
			t.Fatalf("after %q: scanned %d back to %d, with %d remaining; want 7 in all", found, scanned, page.ScannedTo, page.Remaining)
		}
		req.Before, done = after(page.Cursor), page.AtStart
	}
	if want := []string{"a=hit 3", "a=hit 2", "a=hit 1"}; !slices.Equal(found, want) {
		t.Errorf("found %q, want %q", found, want)
	}
	req.Search.Text = []byte(strings.Repeat("x", MaxSearchBytes+1))
	_, err := c.log.Browser().ReadBackward(t.Context(), req)
	wantCode(t, err, status.InvalidArgument)
}
