package cli

import (
	"bytes"
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/quirelog/quire/status"
)

// This file detects the separator and the header line of CSV input, both of which vary between spreadsheet
// exports. A wrong guess would silently produce wrong keys, so ambiguous input is rejected with a hint naming
// the flag that resolves it.

// columns holds the zero-based indexes of the selected CSV fields, or -1 for a field that is not selected.
type columns struct{ key, value, id, time int }

// last returns the highest selected index.
func (c *columns) last() int { return max(c.key, c.value, c.id, c.time) }

// readHeader detects the separator, reads the header and resolves the selected fields to columns.
func (s *csvSource) readHeader() error {
	if err := s.detectSeparator(); err != nil {
		return err
	}
	switch {
	case s.shape.headless():
		return s.resolveColumns()
	case s.shape.header == nil && s.shape.byName():
		return s.findHeader()
	}
	if err := s.read(); err != nil {
		if n := s.shape.header; errors.Is(err, io.EOF) && n != nil && *n > 1 {
			return usage("--header-line %d is past the end of the input", *n)
		}
		return err
	}
	if err := s.resolveColumns(); err != nil || s.shape.header != nil {
		return err
	}
	return s.rejectTitleLine()
}

// maxPreambleLines limits how far findHeader searches for the header.
const maxPreambleLines = 20

// findHeader looks for the row that contains the selected field names. Rows above it, such as a title, must
// have fewer non-blank fields.
func (s *csvSource) findHeader() error {
	var missing error
	for fullest := 0; ; {
		err := s.read()
		if errors.Is(err, io.EOF) && missing != nil {
			return missing
		}
		if err != nil {
			return err
		}
		filled := s.rec.countNonBlank(0)
		err = s.resolveColumns()
		switch {
		case err == nil && filled > fullest:
			return nil
		case missing != nil && (err == nil || filled <= fullest && fullest > 1 || s.rec.line > maxPreambleLines):
			return missing
		case filled > fullest:
			missing, fullest = err, filled
		}
	}
}

// rejectTitleLine returns an error if the first row looks like a title rather than a header. It reads the
// second row for comparison, and keeps it to be returned as the first record.
func (s *csvSource) rejectTitleLine() error {
	filled, first := 0, strings.TrimSpace(s.names[0])
	for _, name := range s.names {
		if strings.TrimSpace(name) != "" {
			filled++
		}
	}
	s.peeked, s.peekErr = true, s.read()
	title := len(s.names) == 1 && strings.HasPrefix(first, "#")
	switch {
	case s.peekErr != nil:
	case first == "" && filled == len(s.names)-1: // an unnamed index column
	case len(s.names) == 1 && !s.shape.anyField(): // a single column whose values contain commas
	default:
		title = title || 2*filled <= s.rec.countNonBlank(0)
	}
	if !title {
		return nil
	}
	return withHint(status.New(status.InvalidArgument, "line %d: %q looks like a title, not a header", s.headerLine, first),
		"set the line number of the header with --header-line")
}

// resolveColumns treats the current row as the header, unless the input has none, and looks up the selected
// fields.
func (s *csvSource) resolveColumns() error {
	if !s.shape.headless() {
		s.headerLine, s.names = s.rec.line, make([]string, len(s.rec.ends))
		s.padded = s.rec.padded()
		for i := range s.names {
			s.names[i] = string(s.rec.field(i))
		}
		if bytes.IndexByte(s.rec.text, '\r') >= 0 && bytes.IndexByte(s.rec.text, '"') < 0 {
			return malformed(s.headerLine, "the header contains a carriage return; lines must end with LF or CRLF")
		}
	}
	for _, c := range []struct {
		at   *int
		name string
	}{
		{&s.columns.key, s.shape.keyField},
		{&s.columns.value, s.shape.valueField},
		{&s.columns.id, s.shape.idField},
		{&s.columns.time, s.shape.timeField},
	} {
		if *c.at = -1; c.name == "" {
			continue
		}
		if *c.at = s.shape.column(s.names, c.name); *c.at < 0 {
			return withHint(usage("the header on line %d has no field %q among its %d fields", s.headerLine, c.name, len(s.names)),
				"the fields are %s", strings.Join(s.names, ", "))
		}
	}
	return nil
}

// column returns the index of the field with the given name or one-based number, or -1. It prefers an exact
// match, then one that ignores surrounding spaces, then one that also ignores case.
func (s *inputFormat) column(names []string, name string) int {
	for _, same := range []func(a, b string) bool{
		func(a, b string) bool { return a == b },
		func(a, b string) bool { return strings.TrimSpace(a) == strings.TrimSpace(b) },
		func(a, b string) bool { return strings.EqualFold(strings.TrimSpace(a), strings.TrimSpace(b)) },
	} {
		for i := range names {
			if same(names[i], name) {
				return i
			}
		}
	}
	if n, err := strconv.Atoi(name); err == nil && n >= 1 && (n <= len(names) || s.headless()) {
		return n - 1
	}
	return -1
}

// separators lists the field separators that are detected automatically.
const separators = ",;\t|"

// detectSeparator skips to the header line and determines the field separator from --delimiter, a sep= line or
// the first rows.
func (s *csvSource) detectSeparator() error {
	s.rec.comma = s.shape.comma
	for {
		lines, err := s.in.peek(1)
		if err != nil || len(lines) == 0 {
			return err
		}
		told := sepLine(lines[0])
		if told != 0 && s.rec.comma == 0 {
			s.rec.comma = told
		}
		if told == 0 && (s.shape.header == nil || s.in.line+1 >= *s.shape.header) {
			break
		}
		if _, err := s.in.next(maxLine); err != nil {
			return err
		}
	}
	if s.rec.comma != 0 {
		return nil
	}
	lines, err := s.in.peek(1)
	if err == nil && !(s.shape.headless() && len(candidateSeparators(lines, false)) < 2) {
		lines, err = s.in.peek(2)
	}
	if err != nil {
		return err
	}
	if len(lines) > 0 && s.shape.byName() && s.hasNames(lines[0], ',') {
		s.rec.comma = ',' // even if the values contain other separators
		return nil
	}
	found := candidateSeparators(lines, s.shape.header == nil)
	if len(found) > 1 && s.shape.byName() {
		found = s.filterByHeader(lines[0], found)
	}
	switch {
	case len(found) == 0:
		s.rec.comma = ','
	case len(found) == 1 || !s.shape.anyField():
		s.rec.comma = found[0] // a tie is harmless when no field is selected
	default:
		return withHint(status.New(status.InvalidArgument, "line %d: ambiguous delimiter, could be %q or %q", s.in.line+1, found[0], found[1]),
			"set the delimiter with --delimiter")
	}
	return nil
}

// sepLine returns the separator declared by an Excel directive such as "sep=;", or 0 if line is not one.
func sepLine(line []byte) byte {
	text := bytes.ReplaceAll(chomp(line), []byte{'"'}, nil)
	if len(text) < 5 || !strings.EqualFold(string(text[:4]), "sep=") || len(bytes.Trim(text[5:], separators)) > 0 {
		return 0
	}
	return text[4]
}

// candidateSeparators returns the separators that best fit the first two lines. From best to worst, a separator
// occurs equally often in both lines, in both lines, only in the second line (if the first may be a title), or
// only in the first.
func candidateSeparators(lines [][]byte, titled bool) (found []byte) {
	best := 0
	for i := range len(separators) {
		c, fit := separators[i], 0
		first := countUnquoted(lines[0], c)
		second := first
		if len(lines) > 1 {
			second = countUnquoted(lines[1], c)
		}
		switch {
		case first > 0 && first == second:
			fit = 4
		case first > 0 && second > 0:
			fit = 3
		case second > 0 && titled:
			fit = 2
		case first > 0:
			fit = 1
		}
		if fit > best {
			best, found = fit, nil
		}
		if fit == best && fit > 0 {
			found = append(found, c)
		}
	}
	return found
}

// countUnquoted counts the occurrences of the given separator in line that are outside quotes.
func countUnquoted(line []byte, comma byte) (n int) {
	quoted := false
	for _, c := range line {
		if c == '"' {
			quoted = !quoted
		} else if c == comma && !quoted {
			n++
		}
	}
	return n
}

// filterByHeader returns those candidate separators that split the header line so that it contains all selected
// field names. If none does, it returns all candidates.
func (s *csvSource) filterByHeader(line []byte, found []byte) (left []byte) {
	for _, c := range found {
		if s.hasNames(line, c) {
			left = append(left, c)
		}
	}
	if len(left) == 0 {
		return found
	}
	return left
}

// hasNames reports whether line, split at the given separator, contains all selected field names.
func (s *csvSource) hasNames(line []byte, comma byte) bool {
	probe := csvSource{shape: s.shape, in: s.in, rec: csvRecord{comma: comma}}
	_, ok := probe.rec.scan(line, 1)
	return ok && probe.resolveColumns() == nil
}
