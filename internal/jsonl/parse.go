package jsonl

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quirelog/quire/record"
)

// The faults of a line for which a caller may know what to do.
var (
	// ErrText: a value is neither a string nor {"base64":"…"}.
	ErrText = errors.New(`keys and values are strings or {"base64": "…"}`)
	// ErrField: the object has a field that records do not have.
	ErrField = errors.New("json: unknown field")
	// ErrUTF8: the line is no text.
	ErrUTF8 = errors.New(`it is not UTF-8: write other bytes as {"base64": "…"}`)
	// ErrOther: the object is one of those that stand between records, a gap or a cursor.
	ErrOther = errors.New("it is no record")
	// ErrCut: the object is not whole.
	ErrCut = fmt.Errorf("unexpected end of JSON: %w", io.ErrUnexpectedEOF)
)

// fields are those of a record. What is not set from a line is there because it is printed.
var fields = []string{
	"type", "key", "value", "headers", "time", "append_time", "deleted", "expires", "not_before", "version", "written", "record_id",
	"delta", "sum",
}

// Parse reads the object of a record over rec, whose fields stay as they are where the object has none. The
// record shares the bytes of the line. When reads a time, which is the text of a string or of a number.
func Parse(line []byte, rec *record.Record, when func(string) (time.Time, error)) error {
	if !utf8.Valid(line) {
		return ErrUTF8
	}
	line = bytes.TrimPrefix(line, []byte("\ufeff")) // concatenated files have a byte order mark in the middle
	err := parse(line, rec, when)
	if err != nil && isOther(line) {
		return ErrOther
	}
	return err
}

func parse(line []byte, rec *record.Record, when func(string) (time.Time, error)) error {
	s := scanner{rest: line}
	if err := s.expect('{'); err != nil {
		return err
	}
	seen := 0
	for first := true; !s.skip('}'); first = false {
		if !first {
			if err := s.expect(','); err != nil {
				return err
			}
		}
		name, value, err := s.member()
		if err != nil {
			return err
		}
		field := fieldOf(name)
		if field < 0 {
			return fmt.Errorf("%w %q", ErrField, name)
		}
		if seen&(1<<field) != 0 {
			return fmt.Errorf("the field %q is there twice", fields[field])
		}
		seen |= 1 << field
		if err := set(rec, fields[field], value, when); err != nil {
			return err
		}
	}
	if len(s.trim()) > 0 {
		return errors.New("there is more than one JSON value in it")
	}
	if err := checkDerived(seen); err != nil {
		return err
	}
	if rec.Deleted && (rec.Key == nil || len(rec.Value) > 0) {
		return errors.New(`a record that is "deleted" has a key, and no value`)
	}
	return nil
}

// checkDerived accepts "delta" and "sum" only in a printed record, where they repeat the value. In any other
// object they are data, which must not be dropped silently. seen has a bit for each field that is present.
func checkDerived(seen int) error {
	if seen&derivedFields == 0 || seen&appendTimeField != 0 {
		return nil
	}
	return fmt.Errorf("%w %q", ErrField, fields[bits.TrailingZeros(uint(seen&derivedFields))])
}

var (
	derivedFields   = 1<<slices.Index(fields, "delta") | 1<<slices.Index(fields, "sum")
	appendTimeField = 1 << slices.Index(fields, "append_time")
)

// fieldOf finds a field by its name, in whatever case.
func fieldOf(name []byte) int {
	for i, f := range fields {
		if string(name) == f {
			return i
		}
	}
	for i, f := range fields {
		if strings.EqualFold(string(name), f) {
			return i
		}
	}
	return -1
}

// set takes one field.
func set(rec *record.Record, field string, raw []byte, when func(string) (time.Time, error)) (err error) {
	if string(raw) == "null" {
		return nil
	}
	switch field {
	case "key":
		rec.Key, err = Text(raw)
	case "value":
		rec.Value, err = Text(raw)
	case "headers":
		rec.Headers, err = parseHeaders(raw)
	case "time":
		rec.Time, err = moment(raw, when)
	case "not_before":
		rec.NotBefore, err = moment(raw, when)
	case "expires":
		rec.Expires, err = moment(raw, when)
	case "deleted":
		if err = json.Unmarshal(raw, &rec.Deleted); err != nil {
			err = errors.New(`"deleted" is true or false`)
		}
	case "type":
		if kind, e := Text(raw); e != nil || len(kind) > 0 && string(kind) != "record" {
			err = errors.New(`"type" is not "record"`)
		}
	default:
		if !json.Valid(raw) {
			err = fmt.Errorf("%q has no JSON value", field)
		}
	}
	return err
}

// moment reads a time: a string, or a number since 1970. That of an empty text is none.
func moment(raw []byte, when func(string) (time.Time, error)) (time.Time, error) {
	text := raw
	if raw[0] == '"' {
		var err error
		if text, err = Text(raw); err != nil {
			return time.Time{}, err
		}
	}
	if len(text) == 0 {
		return time.Time{}, nil
	}
	return when(string(text))
}

// Text gives the bytes that a JSON value stands for: a string, or {"base64":"…"}. They are those of raw where
// that has no escapes.
func Text(raw []byte) ([]byte, error) {
	if raw[0] == '"' {
		if bytes.IndexByte(raw, '\\') < 0 {
			return raw[1 : len(raw)-1 : len(raw)-1], nil
		}
		var s string
		if err := json.Unmarshal(raw, &s); err != nil {
			return nil, err
		}
		if replaced(s, raw) {
			return nil, errors.New(`half of a surrogate pair stands for no character: write such bytes as {"base64": "…"}`)
		}
		return []byte(s), nil
	}
	var o struct {
		Base64 *[]byte `json:"base64"`
	}
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&o); err != nil || o.Base64 == nil {
		return nil, ErrText
	}
	return *o.Base64, nil
}

// replaced says whether s has replacement characters that b, the JSON that it was read from,
// has not: where b escapes half of a surrogate pair, encoding/json puts one in silently.
func replaced(s string, b []byte) bool {
	const mark = "\ufffd"
	n := strings.Count(s, mark)
	return n > 0 && n > bytes.Count(b, []byte(mark))+bytes.Count(bytes.ToLower(b), []byte(`\ufffd`))
}

// parseHeaders reads an object of values, in its order. An array stands for several headers of one name.
func parseHeaders(raw []byte) (headers []record.Header, err error) {
	s := scanner{rest: raw}
	if raw[0] != '{' {
		return nil, errors.New(`"headers" is not an object`)
	}
	_ = s.skip('{')
	for first := true; !s.skip('}'); first = false {
		if !first {
			if err := s.expect(','); err != nil {
				return nil, err
			}
		}
		name, value, err := s.member()
		if err != nil {
			return nil, err
		}
		var values []json.RawMessage
		if value[0] != '[' {
			values = append(values, value)
		} else if err := json.Unmarshal(value, &values); err != nil {
			return nil, err
		}
		for _, v := range values {
			var b []byte
			if string(v) != "null" {
				if b, err = Text(v); err != nil {
					return nil, err
				}
			}
			headers = append(headers, record.Header{Key: string(name), Value: b})
		}
	}
	return headers, nil
}

// isOther says whether a line is one of the other objects that stand between records: a gap or a cursor.
func isOther(line []byte) bool {
	var kind struct {
		Type string `json:"type"`
	}
	return json.Unmarshal(line, &kind) == nil && (kind.Type == "cursor" || kind.Type == "gap")
}
