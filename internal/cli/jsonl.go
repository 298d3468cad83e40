package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"time"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/format/jsonl"
)

// jsonSource reads one JSON object per line. By default it expects the format printed by `quire consume --json`
// and `quire cache scan --json`, so that their output can be produced again. If the flags select fields, it
// accepts any object.
type jsonSource struct {
	in    *lineReader
	shape *inputFormat
	inputWarnings
}

func (s *jsonSource) next() (item, error) {
	for {
		line, err := s.in.next(maxLine)
		if err != nil {
			return item{}, err
		}
		line = bytes.TrimSpace(line)
		if len(line) == 0 {
			continue
		}
		it := item{line: s.in.line}
		it.rec.Key = s.shape.key
		err = s.parse(line, &it)
		if errors.Is(err, jsonl.ErrNotRecord) {
			continue
		}
		if err != nil {
			bad := malformed(s.in.line, "%w", err)
			if hint := hintJSON(line, err); hint != "" {
				bad.hint = hint
			}
			return item{}, bad
		}
		it.warning = s.drain()
		return it, nil
	}
}

// hintJSON returns a hint for a line that failed to parse, or "" if there is no specific one.
func hintJSON(line []byte, err error) string {
	switch {
	case line[0] == '[':
		return "each line must be one object; convert an array with `jq -c '.[]'`"
	case errors.Is(err, jsonl.ErrUTF8):
		return "set the input's encoding with --encoding"
	case errors.Is(err, jsonl.ErrTruncated) || isIncompleteJSON(line):
		return "each line must be one complete object; convert the input with `jq -c .`"
	case errors.Is(err, jsonl.ErrField) || errors.Is(err, jsonl.ErrText):
		return "select the key and value fields with --key-field and --value-field"
	}
	return ""
}

// isIncompleteJSON reports whether line ends in the middle of a JSON value.
func isIncompleteJSON(line []byte) bool {
	return errors.Is(json.NewDecoder(bytes.NewReader(line)).Decode(new(json.RawMessage)), io.ErrUnexpectedEOF)
}

func (s *jsonSource) parse(line []byte, it *item) error {
	if !s.shape.anyField() {
		when := func(text string) (time.Time, error) { return s.parseTime(it.line, text) }
		return jsonl.Parse(bytes.Clone(line), &it.rec, when)
	}
	if !utf8.Valid(line) {
		return jsonl.ErrUTF8
	}
	return s.extractFields(line, it)
}

// extractFields builds a record from the selected fields. Without --value-field, the value is the whole object.
func (s *jsonSource) extractFields(line []byte, it *item) error {
	var object jsonMembers
	if err := json.Unmarshal(line, &object); err != nil {
		return err
	}
	get := func(name string) ([]byte, error) {
		raw, err := object.field(name, "")
		if err != nil {
			return nil, err
		}
		return plainText(raw)
	}
	rec, err := &it.rec, error(nil)
	rec.Value = bytes.Clone(line)
	if name := s.shape.valueField; name != "" {
		if rec.Value, err = get(name); err != nil {
			return err
		}
	}
	if name := s.shape.keyField; name != "" {
		if rec.Key, err = get(name); err != nil {
			return err
		}
		if len(rec.Key) == 0 {
			s.warn(emptyKey, "line %d: field %s is empty", it.line, name)
		}
	}
	if name := s.shape.idField; name != "" {
		id, err := get(name)
		if err == nil {
			err = setMessageID(rec, id)
		}
		if err != nil {
			return err
		}
	}
	if s.shape.timeField != "" {
		rec.Time, err = s.extractTime(object, it)
	}
	return err
}

// extractTime parses the field that --time-field selects.
func (s *jsonSource) extractTime(object jsonMembers, it *item) (time.Time, error) {
	raw, err := object.field(s.shape.timeField, "")
	if err != nil {
		return time.Time{}, err
	}
	at, raw := mongoTime(s.shape.timeField, raw)
	if !at.IsZero() {
		return at, nil
	}
	text, err := plainText(raw)
	if err != nil {
		return time.Time{}, err
	}
	return s.parseTime(it.line, string(text))
}

// plainText converts a JSON value to bytes: the text of a string or number, the decoded bytes of {"base64":
// "…"}, or the raw JSON of any other object or array. It returns nil for null.
func plainText(raw json.RawMessage) ([]byte, error) {
	if string(raw) == "null" {
		return nil, nil
	}
	text, err := jsonl.Text(raw)
	if errors.Is(err, jsonl.ErrText) {
		text, err = raw, nil
	}
	return bytes.Clone(text), err
}
