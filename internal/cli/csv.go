package cli

import (
	"bytes"
	"errors"
	"io"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// csvSource reads records from CSV input (RFC 4180). By default, the value of a record is the row's original
// text without the line ending, and the first row is the header. A row may span several lines, because quoted
// fields can contain newlines.
//
// It has its own parser because encoding/csv does not expose the original text of a row.
type csvSource struct {
	in    *lineReader
	shape *inputFormat
	// names holds the field names from the header, which is at line headerLine. headerRead is set once header
	// detection has run.
	names      []string
	headerLine uint64
	headerRead bool
	// padded reports whether the header has a space after every separator. Such spaces are then not data.
	padded bool
	// columns holds the indexes of the fields selected by the flags.
	columns columns
	rec     csvRecord
	// peeked is set if header detection read one row ahead. That row is in rec, unless the read failed with
	// peekErr.
	peeked  bool
	peekErr error
	inputWarnings
}

func (s *csvSource) next() (item, error) {
	if !s.headerRead {
		if err := s.readHeader(); err != nil {
			return item{}, err
		}
		s.headerRead = true
	}
	err := s.peekErr
	if !s.peeked {
		err = s.read()
	}
	s.peeked, s.peekErr = false, nil
	if err != nil {
		return item{}, err
	}
	return s.item()
}

// item converts the current row to a record.
func (s *csvSource) item() (item, error) {
	it := item{rec: record.Record{Key: s.shape.key}, line: s.rec.line}
	if err := s.checkFieldCount(); err != nil {
		return item{}, err
	}
	if at := s.columns.value; at >= 0 {
		it.rec.Value = s.text(at)
	} else {
		it.rec.Value = append([]byte{}, s.rec.text...)
	}
	if at := s.columns.key; at >= 0 {
		if it.rec.Key = s.text(at); len(it.rec.Key) == 0 {
			s.warn(emptyKey, "line %d: field %s is empty, so the record has an empty key", it.line, s.shape.keyField)
		}
	}
	if at := s.columns.id; at >= 0 {
		if err := setMessageID(&it.rec, bytes.TrimSpace(s.rec.field(at))); err != nil {
			return item{}, malformed(it.line, "%w", err)
		}
	}
	if at := s.columns.time; at >= 0 {
		var err error
		if it.rec.Time, err = s.parseTime(it.line, string(bytes.TrimSpace(s.rec.field(at)))); err != nil {
			return item{}, malformed(it.line, "%w", err)
		}
	}
	s.checkText(it.line, it.rec.Value)
	it.warning = s.drain()
	return it, nil
}

// text returns a field for use as a key or value. Spaces around an unquoted field are data, as in RFC 4180. The
// exception is a file whose header has a space after every separator; there, the leading spaces are removed.
// The user is warned once about any spaces that remain.
func (s *csvSource) text(i int) []byte {
	text := s.rec.field(i)
	if !bytes.Equal(text, s.rec.raw(i)) {
		return text // the field is quoted
	}
	if s.padded && i > 0 {
		text = bytes.TrimLeft(text, " ")
	}
	if bytes.HasPrefix(text, []byte{' '}) || i == s.columns.key && len(bytes.TrimSpace(text)) < len(text) {
		s.warn(spaceInField, "line %d: the spaces around %.40q in field %d are stored as part of it", s.rec.line, text, i+1)
	}
	return text
}

// checkFieldCount compares the number of fields in the current row with the header. A mismatch suggests an
// unquoted separator. It is an error if a selected field is missing or ambiguous, and otherwise at most a
// warning.
func (s *csvSource) checkFieldCount() error {
	have, want := len(s.rec.ends), len(s.names)
	if last := s.columns.last(); last >= have {
		return malformed(s.rec.line, "the record has only %s, but field %d is required", plural(have, "field"), last+1)
	}
	if have == want || want == 0 || have > want && s.rec.countNonBlank(want) == 0 {
		return nil
	}
	if have > want && s.columns.last() > 0 {
		bad := malformed(s.rec.line, "the record has %d fields, but the header on line %d has %d, so field %d is ambiguous",
			have, s.headerLine, want, s.columns.last()+1)
		bad.hint = "quote fields that contain the delimiter, or set --delimiter"
		return bad
	}
	s.warn(fieldCountMismatch, "line %d has %s, but the header on line %d has %d", s.rec.line, plural(have, "field"), s.headerLine, want)
	return nil
}

// read reads the next row that has a non-blank field.
func (s *csvSource) read() error {
	for {
		if err := s.scan(); err != nil || !s.rec.blank() {
			return err
		}
	}
}

// scan reads the next row, skipping empty lines.
func (s *csvSource) scan() error {
	r := &s.rec
	for {
		line, err := s.in.next(maxLine)
		if err != nil {
			return err
		}
		if len(chomp(line)) == 0 {
			continue
		}
		r.reset(s.in.line)
		for {
			more, ok := r.scan(line, s.in.line)
			if !ok {
				return malformed(s.in.line, "unexpected text after the closing quote of field %d, which starts on line %d",
					len(r.ends)+1, r.quoteLine)
			}
			if !more {
				return nil
			}
			line, err = s.in.next(maxLine - len(r.text))
			if errors.Is(err, io.EOF) || status.CodeOf(err) == status.RecordTooLarge {
				return malformed(r.quoteLine, "the quote that opens field %d is never closed", len(r.ends)+1)
			}
			if err != nil {
				return err
			}
		}
	}
}

// csvRecord is one CSV row, parsed incrementally line by line.
type csvRecord struct {
	// comma is the field separator.
	comma byte
	// line is the row's first line, and quoteLine is the line where its last quoted field starts.
	line, quoteLine uint64
	text            []byte
	// ends holds the end offset of each field in text. The next field starts after the separator at that
	// offset.
	ends  []int
	state csvState
}

// csvState is the scanner's state within a field.
type csvState uint8

const (
	atField csvState = iota
	inPlain
	inQuotes
	// afterQuote is the state after a quote inside a quoted field. That quote either closes the field or starts
	// an escaped quote ("").
	afterQuote
	// afterQuotedField is the state after a space that follows a field's closing quote.
	afterQuotedField
)

func (r *csvRecord) reset(line uint64) {
	r.line, r.text, r.ends, r.state = line, r.text[:0], r.ends[:0], atField
}

// scan parses the next line of the row; number is its line number. more reports whether the row continues on
// the next line. ok is false if text follows the closing quote of a field. A quote inside an unquoted field is
// ordinary text.
func (r *csvRecord) scan(line []byte, number uint64) (more, ok bool) {
	at := len(r.text)
	r.text = append(r.text, line...)
	for i, c := range line {
		switch {
		case r.state == inQuotes:
			if c == '"' {
				r.state = afterQuote
			}
		case c == r.comma:
			r.ends = append(r.ends, at+i)
			r.state = atField
		case c == '"' && r.state == afterQuote:
			r.state = inQuotes
		case c == '"' && r.state == atField && (i == 0 || line[i-1] != ' ' || r.quoted(line[i:])):
			r.state, r.quoteLine = inQuotes, number
		case c == ' ' && r.state == atField:
			// Skip a space at the start of a field without changing state, because an opening quote may still
			// follow.
		case c == ' ' && r.state >= afterQuote:
			r.state = afterQuotedField
		case r.state >= afterQuote && c != '\r' && c != '\n':
			return false, false
		case r.state == atField:
			r.state = inPlain
		}
	}
	if r.state == inQuotes {
		return true, true
	}
	r.text = chomp(r.text)
	r.ends = append(r.ends, len(r.text))
	return false, true
}

// quoted reports whether text, which starts with a quote, holds a complete quoted field followed by a separator
// or the end of the line.
func (r *csvRecord) quoted(text []byte) bool {
	for i := 1; i < len(text); i++ {
		if text[i] != '"' {
			continue
		}
		if i+1 < len(text) && text[i+1] == '"' {
			i++
			continue
		}
		rest := bytes.TrimLeft(text[i+1:], " \r\n")
		return len(rest) == 0 || rest[0] == r.comma
	}
	return false
}

// raw returns field i exactly as it appears in the input.
func (r *csvRecord) raw(i int) []byte {
	begin := 0
	if i > 0 {
		begin = r.ends[i-1] + 1
	}
	return r.text[begin:r.ends[i]]
}

// field returns a copy of field i, unquoted and without the spaces around the quotes. Spaces around an unquoted
// field are kept, as RFC 4180 requires.
func (r *csvRecord) field(i int) []byte {
	raw := append([]byte{}, r.raw(i)...)
	text := bytes.TrimSpace(raw)
	if len(text) < 2 || text[0] != '"' || !r.quoted(text) {
		return raw
	}
	text = text[1 : len(text)-1]
	if bytes.IndexByte(text, '"') >= 0 {
		text = bytes.ReplaceAll(text, []byte(`""`), []byte{'"'})
	}
	return text
}

// padded reports whether the record has several fields, and a space before each but the first.
func (r *csvRecord) padded() bool {
	for i := 1; i < len(r.ends); i++ {
		if raw := r.raw(i); len(raw) > 0 && raw[0] != ' ' {
			return false
		}
	}
	return r.countNonBlank(1) > 0
}

// countNonBlank returns the number of non-blank fields, starting at the given field index.
func (r *csvRecord) countNonBlank(from int) (n int) {
	for i := from; i < len(r.ends); i++ {
		if len(bytes.TrimSpace(r.raw(i))) > 0 {
			n++
		}
	}
	return n
}

// blank reports whether the row contains only separators and white space. Spreadsheets often export such rows.
func (r *csvRecord) blank() bool {
	for _, c := range r.text {
		if c != r.comma && c != ' ' && c != '\t' {
			return false
		}
	}
	return true
}
