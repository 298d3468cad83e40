package cli_test

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/cli"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// succeed runs a command against the broker at addr and returns its stdout.
func succeed(t *testing.T, addr string, args ...string) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	if exit := cli.Main(t.Context(), append(args, "--addr", addr), strings.NewReader(""), &stdout, &stderr, nil); exit != 0 {
		t.Fatalf("%q: exit status %d: %s", args, exit, &stderr)
	}
	return stdout.String()
}

func TestTopicCreateTakesEverySetting(t *testing.T) {
	addr := broker(t)
	for _, s := range catalog.SettingsTable() {
		succeed(t, addr, "topic", "create", "with-"+s.Name, "--"+s.Name+"="+s.Default)
	}
	var created struct{ Settings map[string]any }
	out := succeed(t, addr, "topic", "create", "limited", "--max-ranges", "4", "--key-index", "--json")
	if err := json.Unmarshal([]byte(out), &created); err != nil {
		t.Fatal(err)
	}
	if created.Settings["max_ranges"] != "4" || created.Settings["key_index"] != "true" {
		t.Errorf("created %s", out)
	}
}

func TestConsumeShowsCounterDeltas(t *testing.T) {
	addr := broker(t)
	succeed(t, addr, "topic", "create", "visits", "--type", "counter")
	succeed(t, addr, "counter", "add", "visits", "home", "12")
	succeed(t, addr, "counter", "add", "visits", "home", "5")
	if got := succeed(t, addr, "consume", "visits"); got != "12\n5\n" {
		t.Errorf("consume: %q", got)
	}
	if got := succeed(t, addr, "consume", "visits", "--group", "g", "--format", "kv"); got != "home\t12\nhome\t5\n" {
		t.Errorf("consume --group: %q", got)
	}
	if got := succeed(t, addr, "consume", "visits", "--json"); !strings.Contains(got, `"value":"\n"`) || !strings.Contains(got, `"delta":5,"sum":17}`) {
		t.Errorf("consume --json: %s", got)
	}

	succeed(t, addr, "topic", "create", "lookalike")
	succeed(t, addr, "produce", "lookalike", "--key", "home", "--value", "x", "--header", "sum=17")
	if got := succeed(t, addr, "consume", "lookalike"); got != "x\n" {
		t.Errorf("a record of a log was decoded as a delta: %q", got)
	}
}
