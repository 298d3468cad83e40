package jsonl

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"github.com/quirelog/quire/record"
)

func rfc3339(text string) (time.Time, error) { return time.Parse(time.RFC3339, text) }

// All fields of a record survive a round trip, except the append time, which the broker sets.
func TestRecordRoundTrip(t *testing.T) {
	text := rapid.OneOf(rapid.SliceOfN(rapid.Byte(), 0, 9), rapid.Map(rapid.String(), func(s string) []byte { return []byte(s) }))
	moment := rapid.Map(rapid.Int64Range(-1e15, 1e17), func(us int64) time.Time { return time.UnixMicro(us).UTC() })
	rapid.Check(t, func(t *rapid.T) {
		rec := record.Record{Key: text.Draw(t, "key"), Value: text.Draw(t, "value"), Time: moment.Draw(t, "time")}
		if rapid.Bool().Draw(t, "keyless") {
			rec.Key = nil
		}
		for range rapid.IntRange(0, 4).Draw(t, "headers") {
			rec.Headers = append(rec.Headers, record.Header{Key: "h", Value: text.Draw(t, "header")})
		}
		if rapid.Bool().Draw(t, "expires") {
			rec.Expires = moment.Draw(t, "expiry")
		}
		line := AppendRecord(nil, &rec, "v1")
		if !json.Valid(line) {
			t.Fatalf("invalid JSON: %s", line)
		}
		var got record.Record
		if err := Parse(line, &got, rfc3339); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		if diff := cmp.Diff(rec, got, cmpopts.EquateEmpty()); diff != "" || (got.Key == nil) != (rec.Key == nil) {
			t.Errorf("%s: %s", line, diff)
		}
	})
}

func TestParseRejectsInvalidLines(t *testing.T) {
	for line, want := range map[string]string{
		`{"value":"a","value":"b"}`:      `duplicate field "value"`,
		`{"valeu":"a"}`:                  `json: unknown field "valeu"`,
		`{"value":7}`:                    ErrText.Error(),
		`{"value":{"base64":"a"}}`:       ErrText.Error(),
		`{"value":{"base64":"","x":1}}`:  ErrText.Error(),
		`{"value":"\ud83d"}`:             `string contains an unpaired surrogate: write binary data as {"base64": "…"}`,
		"{\"value\":\"\xff\"}":           ErrUTF8.Error(),
		"{\"value\":\"\x01\"}":           "string contains an unescaped control character",
		`{"value":"a"} {"value":"b"}`:    "unexpected data after the JSON object",
		`{"value":"a",}`:                 `unexpected '}', expected a field name`,
		`{"value" "a"}`:                  `unexpected '"', expected ':'`,
		`{"value":}`:                     `unexpected '}', expected a value`,
		`["a"]`:                          `unexpected '[', expected '{'`,
		`{"type":"gap","records":null}`:  ErrNotRecord.Error(),
		`{"cursor":"c","type":"cursor"}`: ErrNotRecord.Error(),
		`{"type":"put"}`:                 `"type" must be "record"`,
		`{"headers":["a"]}`:              `"headers" must be an object`,
		`{"deleted":true}`:               `a "deleted" record must have a key and no value`,
		`{"deleted":"yes"}`:              `"deleted" must be true or false`,
		`{"version":nonsense}`:           `field "version" is not valid JSON`,
		`{"key":"a","value":"cut`:        ErrTruncated.Error(),
		`{"key":"a","headers":{"a":["b"`: ErrTruncated.Error(),
		`{"key":"a"`:                     ErrTruncated.Error(),
		`{`:                              ErrTruncated.Error(),
	} {
		var rec record.Record
		err := Parse([]byte(line), &rec, rfc3339)
		if err == nil || err.Error() != want {
			t.Errorf("%s\n got %v\nwant %s", line, err, want)
		}
		if want == ErrTruncated.Error() && !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%s: got %v, want io.ErrUnexpectedEOF", line, err)
		}
	}
}

func TestParseKeepsNullAndAbsentFields(t *testing.T) {
	rec := record.Record{Key: []byte("a")}
	if err := Parse([]byte(` { "Key" : null , "value" : "\u00e9" , "headers":{"x":null,"y":[]} } `), &rec, rfc3339); err != nil {
		t.Fatal(err)
	}
	want := record.Record{Key: []byte("a"), Value: []byte("é"), Headers: []record.Header{{Key: "x"}}}
	if diff := cmp.Diff(want, rec); diff != "" {
		t.Error(diff)
	}
}

// A byte that needs escaping is found at every position, even after non-ASCII bytes.
func TestIndexSpecialFindsEveryByte(t *testing.T) {
	for c := range 256 {
		for at := range 20 {
			b := bytes.Repeat([]byte{'\xe9'}, 20)
			b[at] = byte(c)
			want := 20
			if c < ' ' || c == '"' || c == '\\' {
				want = at
			}
			if got := indexSpecial(b); got != want {
				t.Fatalf("%#x at %d is found at %d", c, at, got)
			}
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"key":"a","value":{"base64":"/w=="},"headers":{"a":["b","c"]},"time":"2026-12-24T07:00:00Z"}`))
	f.Fuzz(func(t *testing.T, line []byte) {
		var rec record.Record
		if Parse(line, &rec, rfc3339) == nil && !json.Valid(line) {
			t.Errorf("Parse accepted invalid JSON %q", line)
		}
	})
}
