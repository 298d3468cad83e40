package yamlfile

import (
	"fmt"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

var testFormat = Format{Name: "test file", Export: "quire export", MaxBytes: 1 << 16}

func TestSyntaxErrorsNameTheFaultyLine(t *testing.T) {
	const valid = "a:\n  b:\n    c: 1\n  d:\n    c: 1\n"
	for text, line := range map[string]int{
		valid + "  e:\n    x:\u00a01\n    y: 1\n": 7,
		"a: b: c":                          1,
		valid + " e: 1\n  f: 1\n":          6,
		valid + "   e: 1\n  f: 1\n":        6,
		valid + "\te: 1\n  f: 1\n":         6,
		valid + "  e: *missing\n  f: 1\n":  6,
		valid + "  e: \x01\n  f: 1\n":      6,
		valid + "  e: 'open\n  f: 1\n":     6,
		valid + "  e: {x: 1\n  f: 1\n":     6,
		valid + "  - e\n  f: 1\n":          6,
		valid + "<<<<<<< HEAD\n  f: 1\n\n": 6,
	} {
		if _, err := testFormat.Decode([]byte(text)); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("line %d: ", line)) {
			t.Errorf("%q: got %v, want line %d", text, err, line)
		}
	}
}

func TestMergedKeysYieldToOwnAndEarlierKeys(t *testing.T) {
	root, err := testFormat.Decode([]byte("<<: [{a: 2, b: 2}, {B: 3, c: 3}]\na: 1\n"))
	if err != nil {
		t.Fatal(err)
	}
	got := ""
	err = EachPair(root, "the file", FieldName, func(key string, _ int, value *yaml.Node) error {
		got += key + value.Value
		return nil
	})
	if err != nil || got != "a1b2c3" {
		t.Errorf("got %s, %v; want a1b2c3", got, err)
	}
}
