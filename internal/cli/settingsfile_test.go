package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/text/encoding/unicode"
)

// settings parses a settings file with the given content.
func settings(t *testing.T, content string) (map[string]any, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "quire.yaml")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	known := map[string]any{}
	for _, s := range serveSettings() {
		known[s.name] = s.fallback
	}
	return settingsFile(path, known)
}

func TestSettingsFileKeepsLiteralText(t *testing.T) {
	windows, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String("node: 010\r\n")
	if err != nil {
		t.Fatal(err)
	}
	for content, want := range map[string]map[string]any{
		"node: 010\ndata: 2026-12-24\nhttp: off\n": {"node": "010", "data": "2026-12-24", "http": "off"},
		"node: 1e3\ndata: 1_000\ninsecure: True\n": {"node": "1e3", "data": "1_000", "insecure": "True"},
		"node: 0x10 # in hex\r\ndata: 'a # b'\r\n": {"node": "0x10", "data": "a # b"},
		"\ufeff---\nlog_level: debug\n":            {"log-level": "debug"},
		windows:                                    {"node": "010"},
		"listen: ''\n":                             {"listen": ""},
		"join: [a:1, b:2]\nattr: {zone: 07}\n":     {"join": "a:1,b:2", "attr": "zone=07"},
		"attr:\n- zone=a\n- rack=1\n":              {"attr": "zone=a,rack=1"},
		"":                                         nil,
		"# nothing\n":                              nil,
	} {
		got, err := settings(t, content)
		if err != nil {
			t.Errorf("%q: %v", content, err)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%q: %s", content, diff)
		}
	}
}

func TestSettingsWithSeveralValuesAcceptLists(t *testing.T) {
	for _, s := range serveSettings() {
		got, err := settings(t, s.name+":\n  - &first a=1\n  - b=2\n  - *first\n")
		if several := strings.Contains(s.usage, "commas"); several != (err == nil) || several && got[s.name] != "a=1,b=2,a=1" {
			t.Errorf("%s: got %v, %v; its help is %q", s.name, got, err, s.usage)
		}
	}
	got, err := settings(t, "redis-topics:\n  'session:': sessions\n  'order:': orders\n")
	if err != nil || got["redis-topics"] != "session:=sessions,order:=orders" {
		t.Errorf("a map of prefixes: got %v, %v", got, err)
	}
}

func TestFoundWithMustBeMajorityOfJoin(t *testing.T) {
	for text, want := range map[string]int{"": 0, "3": 3, "5": 5, "2": -1, "6": -1, "0": -1, "all": -1} {
		got, err := parseFoundWith(text, 5)
		if (err != nil) != (want < 0) || err == nil && got != want {
			t.Errorf("found-with %q of 5: got %d, %v, want %d", text, got, err, want)
		}
	}
	if _, err := parseFoundWith("1", 0); err == nil {
		t.Error("found-with was accepted without join")
	}
}

func TestSettingsFileErrorsNameLine(t *testing.T) {
	for content, want := range map[string]string{
		"data: x\nlisen: y\n":     `has the unknown key "lisen" in line 2`,
		"data: x\nnode:\n":        "invalid value for node in line 2: the value is missing",
		"data: x\nnode: [a, b]\n": "invalid value for node in line 2: it takes a single value",
		"join: {a: b}\n":          "it takes a list, or values separated by commas",
		"http-host: ['a,b']\n":    `the item "a,b" contains a comma`,
		"http-host: [[a]]\n":      "each item must be a single value",
		"node: a\nnode: b\n":      "has the duplicate key node in line 2",
		"data: x\n\tnode: y\n":    "is not valid YAML: line 2",
		"data: x\n---\nnode: y\n": "has more than one document",
		"data\n":                  "is not a mapping of names to values in line 1",
		"```yaml\nnode: y\n```\n": "is not valid YAML",
	} {
		got, err := settings(t, content)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v, want %q", content, got, err, want)
		}
	}
}
