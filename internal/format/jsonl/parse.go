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
	"github.com/quirelog/quire/status"
)

// Parse errors that callers may want to handle specially.
var (
	// ErrText reports a key or value that is neither a string nor {"base64":"…"}.
	ErrText = errors.New(`keys and values must be strings or {"base64": "…"}`)
	// ErrField reports an unknown field.
	ErrField = errors.New("json: unknown field")
	// ErrUTF8 reports a line that is not valid UTF-8.
	ErrUTF8 = errors.New(`invalid UTF-8: write binary data as {"base64": "…"}`)
	// ErrNotRecord reports a gap or cursor object, which can appear between records in the output of a read.
	ErrNotRecord = errors.New("object is not a record")
	// ErrTruncated reports an incomplete JSON object.
	ErrTruncated = fmt.Errorf("unexpected end of JSON: %w", io.ErrUnexpectedEOF)
)

// fields lists the accepted field names. Some are ignored on input, and are accepted only so that printed
// records can be read back.
var fields = []string{
	"type", "key", "value", "headers", "time", "append_time", "deleted", "expires", "not_before", "version", "written", "record_id",
	"delta", "sum", "kafka",
}

// Parse decodes a JSON object into rec. Fields that are absent or null leave rec unchanged. The record may
// point into line. parseTime converts the text of a JSON string or number to a time.
func Parse(line []byte, rec *record.Record, parseTime func(string) (time.Time, error)) error {
	if !utf8.Valid(line) {
		return ErrUTF8
	}
	line = bytes.TrimPrefix(line, []byte("\ufeff")) // concatenated files have a byte order mark in the middle
	err := parse(line, rec, parseTime)
	if err != nil && isGapOrCursor(line) {
		return ErrNotRecord
	}
	return err
}

func parse(line []byte, rec *record.Record, parseTime func(string) (time.Time, error)) error {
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
			return fmt.Errorf("duplicate field %q", fields[field])
		}
		seen |= 1 << field
		if err := set(rec, fields[field], value, parseTime); err != nil {
			return err
		}
	}
	if len(s.trim()) > 0 {
		return errors.New("unexpected data after the JSON object")
	}
	if err := checkDerived(seen); err != nil {
		return err
	}
	if rec.Deleted && (rec.Key == nil || len(rec.Value) > 0) {
		return errors.New(`a "deleted" record must have a key and no value`)
	}
	return nil
}

// checkDerived rejects the fields "delta" and "sum" unless the object has an append time, which marks it as a
// record that Quire printed. In such a record they only repeat the value and can be ignored. In any other
// object they are user data, which must not be dropped silently. The argument is a bit set of the fields that
// are present.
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

// fieldOf returns the index of name in fields, ignoring case, or -1.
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

// set decodes one JSON field into rec.
func set(rec *record.Record, field string, raw []byte, parseTime func(string) (time.Time, error)) (err error) {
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
		rec.Time, err = parseTimeField(raw, parseTime)
	case "not_before":
		rec.NotBefore, err = parseTimeField(raw, parseTime)
	case "expires":
		rec.Expires, err = parseTimeField(raw, parseTime)
	case "deleted":
		if err = json.Unmarshal(raw, &rec.Deleted); err != nil {
			err = errors.New(`"deleted" must be true or false`)
		}
	case "type":
		if kind, e := Text(raw); e != nil || len(kind) > 0 && string(kind) != "record" {
			err = errors.New(`"type" must be "record"`)
		}
	default:
		if !json.Valid(raw) {
			err = fmt.Errorf("field %q is not valid JSON", field)
		}
	}
	return err
}

// parseTimeField decodes a time from a JSON string or a Unix timestamp. An empty string yields the zero time.
func parseTimeField(raw []byte, parseTime func(string) (time.Time, error)) (time.Time, error) {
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
	return parseTime(string(text))
}

// Text decodes a JSON string or a {"base64":"…"} object. For a string without escapes, the result points into
// raw.
func Text(raw []byte) ([]byte, error) {
	if raw[0] == '"' {
		if bytes.IndexByte(raw, '\\') < 0 {
			return raw[1 : len(raw)-1 : len(raw)-1], nil
		}
		var s string
		if err := json.Unmarshal(raw, &s); err != nil {
			return nil, err
		}
		if hasLoneSurrogate(s, raw) {
			return nil, errors.New(`string contains an unpaired surrogate: write binary data as {"base64": "…"}`)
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

// hasLoneSurrogate reports whether s has more U+FFFD characters than b, the JSON that it was decoded from.
// encoding/json silently substitutes that character for an unpaired surrogate escape.
func hasLoneSurrogate(s string, b []byte) bool {
	const mark = "\ufffd"
	n := strings.Count(s, mark)
	return n > 0 && n > bytes.Count(b, []byte(mark))+bytes.Count(bytes.ToLower(b), []byte(`\ufffd`))
}

// errTooManyHeaders stops parsing as soon as a record has too many headers. This limits memory use, because a
// decoded header is many times larger than its shortest JSON form.
var errTooManyHeaders = status.New(status.RecordTooLarge, "record exceeds the limit of %d headers", record.MaxHeaders)

// firstElements returns up to n elements of a JSON array.
func firstElements(array []byte, n int) (list []json.RawMessage, err error) {
	dec := json.NewDecoder(bytes.NewReader(array))
	for _, err = dec.Token(); err == nil && dec.More() && len(list) < n; {
		list = append(list, nil)
		err = dec.Decode(&list[len(list)-1])
	}
	if err == nil && len(list) < n {
		_, err = dec.Token() // the closing bracket
	}
	return list, err
}

// parseHeaders decodes a JSON object into headers, preserving their order. An array yields several headers with
// the same name.
func parseHeaders(raw []byte) (headers []record.Header, err error) {
	s := scanner{rest: raw}
	if raw[0] != '{' {
		return nil, errors.New(`"headers" must be an object`)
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
		} else if values, err = firstElements(value, record.MaxHeaders+1); err != nil {
			return nil, err
		}
		if len(headers)+len(values) > record.MaxHeaders {
			return nil, errTooManyHeaders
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

// isGapOrCursor reports whether line is a gap or cursor object.
func isGapOrCursor(line []byte) bool {
	var kind struct {
		Type string `json:"type"`
	}
	return json.Unmarshal(line, &kind) == nil && (kind.Type == "cursor" || kind.Type == "gap")
}
