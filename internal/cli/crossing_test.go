//go:build ci

package cli_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/cli"
)

// Repeated consume commands that each resume from the previous cursor must print every record once, in order
// per key, across splits and merges.
func TestShortConsumesCrossSplitsAndMerges(t *testing.T) {
	environ := []string{"QUIRE_ADDR=" + broker(t)}
	run := func(stdin string, args ...string) (stdout, stderr string) {
		t.Helper()
		var out, told bytes.Buffer
		if exit := cli.Main(t.Context(), args, strings.NewReader(stdin), &out, &told, environ); exit != 0 {
			t.Fatalf("%v: exit status %d, %s", args, exit, &told)
		}
		return out.String(), told.String()
	}
	run("", "topic", "create", "t")
	const rounds, keys = 30, 9
	next, from := map[string]int{}, "start"
	consume := func(args ...string) {
		t.Helper()
		out, cursor := run("", append([]string{"consume", "t", "--format", "kv", "--from", from}, args...)...)
		from = strings.TrimSpace(cursor)
		for line := range strings.Lines(out) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), "\t")
			if value != fmt.Sprint(next[key]) {
				t.Fatalf("got line %s of key %s, want %d", value, key, next[key])
			}
			next[key]++
		}
	}
	for round := range rounds {
		for key := range keys {
			run(fmt.Sprint(round, "\n"), "produce", "t", "--key", fmt.Sprint("k", key))
		}
		switch round % 5 {
		case 0, 1, 2:
			run("", "topic", "split", "t")
		default:
			run("", "topic", "merge", "t")
		}
		consume("--max", fmt.Sprint(1+round*7%13))
	}
	consume()
	for key := range keys {
		if n := next[fmt.Sprint("k", key)]; n != rounds {
			t.Errorf("key %d: %d lines, want %d", key, n, rounds)
		}
	}
}
