package seedhint

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestSearchTriesHintFirstAndIsBounded(t *testing.T) {
	for _, c := range []struct {
		hint, detecting uint64
		tried           []uint64
		found           bool
	}{
		{hint: 90, detecting: 90, tried: []uint64{90}, found: true},
		{hint: 2, detecting: 3, tried: []uint64{2, 1, 3}, found: true},
		{hint: 0, detecting: 2, tried: []uint64{1, 2}, found: true},
		{hint: 90, detecting: 5, tried: []uint64{90, 1, 2, 3, 4}},
	} {
		var tried []uint64
		seed, found := Rule{First: 1, Seeds: 4, Detects: func(seed uint64) bool {
			tried = append(tried, seed)
			return seed == c.detecting
		}}.search(c.hint)
		if found != c.found || found && seed != c.detecting || !slices.Equal(tried, c.tried) {
			t.Errorf("%+v: got seed %d, found %v after trying %v", c, seed, found, tried)
		}
	}
}

func TestOnlyUpdateRewritesHints(t *testing.T) {
	const stale = "7\tkept\n9\tmoved\n4\tremoved\n"
	rule := func(name string, detecting uint64) Rule {
		return Rule{Name: name, First: 1, Seeds: 5, Detects: func(seed uint64) bool { return seed == detecting }}
	}
	for update, want := range map[bool]string{false: stale, true: "7\tkept\n3\tmoved\n2\tnew\n"} {
		file := filepath.Join(t.TempDir(), "hints.txt")
		if err := os.WriteFile(file, []byte(stale), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Run("check", func(t *testing.T) {
			Check(t, file, update, []Rule{rule("kept", 7), rule("moved", 3), rule("new", 2)})
		})
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Errorf("update=%v: got %q, %v; want %q", update, got, err, want)
		}
	}
}
