package durablestreams

import (
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/status"
)

func TestJSONArrayIsSplitIntoMessages(t *testing.T) {
	for body, want := range map[string][]string{
		`[]`:                              nil,
		" [ \n ] ":                        nil,
		`{"a":[1,2]}`:                     {`{"a":[1,2]}`},
		`[1, "a,]\"\\" ,[2,[3]],{"}":4}]`: {`1`, `"a,]\"\\"`, `[2,[3]]`, `{"}":4}`},
	} {
		got, err := recordsOf("application/json", []byte(body))
		if err != nil || !slices.EqualFunc(got, want, func(g []byte, w string) bool { return string(g) == w }) {
			t.Errorf("%s: got %q, %v; want %q", body, got, err, want)
		}
	}
	for _, body := range []string{" ", "[1,]", "[1] 2"} {
		if _, err := recordsOf("application/json", []byte(body)); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("%q: got %v, want invalid_argument", body, err)
		}
	}
}

func TestTooManyMessagesAreRejectedWhileParsing(t *testing.T) {
	array := func(n int) []byte { return []byte("[" + strings.Repeat("0,", n-1) + "0]") }
	if list, err := recordsOf("application/json", array(maxMessages)); len(list) != maxMessages {
		t.Fatalf("got %d messages, %v; want %d", len(list), err, maxMessages)
	}
	for _, n := range []int{maxMessages + 1, 1_000_000} {
		body, err := array(n), error(nil)
		allocs := testing.AllocsPerRun(1, func() { _, err = recordsOf("application/json", body) })
		if status.CodeOf(err) != status.BatchTooLarge || allocs > 100 {
			t.Errorf("%d messages: got %v after %v allocations, want batch_too_large after at most 100", n, err, allocs)
		}
	}
}
