package cli

import (
	"bytes"
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/quirelog/quire/status"
)

// How a CSV begins: which character stands between its fields, and which line names them. Spreadsheets
// write both in many ways. Where it is not certain, the input is refused with the flag that says it:
// a guess would make wrong keys.

// columns are the fields of a CSV that are asked for, from 0; -1 is none.
type columns struct{ key, value, id, time int }

// last is the one that stands farthest right.
func (c *columns) last() int { return max(c.key, c.value, c.id, c.time) }

// head finds the names of the fields, and where those stand that are asked for.
func (s *csvSource) head() error {
	if err := s.separate(); err != nil {
		return err
	}
	switch {
	case s.shape.headless():
		return s.locate()
	case s.shape.header == nil && s.shape.byName():
		return s.search()
	}
	if err := s.read(); err != nil {
		if n := s.shape.header; errors.Is(err, io.EOF) && n != nil && *n > 1 {
			return usage("--header-line is %d, and there is no such line", *n)
		}
		return err
	}
	if err := s.locate(); err != nil || s.shape.header != nil {
		return err
	}
	return s.doubt()
}

// preamble is how many records there may be above the names.
const preamble = 20

// search finds the names by those that are asked for. What stands above them, such as a title, has
// fewer fields with a text.
func (s *csvSource) search() error {
	var missing error
	for fullest := 0; ; {
		err := s.read()
		if errors.Is(err, io.EOF) && missing != nil {
			return missing
		}
		if err != nil {
			return err
		}
		filled := s.rec.filled(0)
		err = s.locate()
		switch {
		case err == nil && filled > fullest:
			return nil
		case missing != nil && (err == nil || filled <= fullest && fullest > 1 || s.rec.line > preamble):
			return missing
		case filled > fullest:
			missing, fullest = err, filled
		}
	}
}

// doubt refuses a first line that looks like a title, and not like the names. It holds the record that
// it reads to compare.
func (s *csvSource) doubt() error {
	filled, first := 0, strings.TrimSpace(s.names[0])
	for _, name := range s.names {
		if strings.TrimSpace(name) != "" {
			filled++
		}
	}
	s.held, s.ahead = true, s.read()
	title := len(s.names) == 1 && strings.HasPrefix(first, "#")
	switch {
	case s.ahead != nil:
	case first == "" && filled == len(s.names)-1: // the column of an index has no name
	case len(s.names) == 1 && !s.shape.anyField(): // one column, with texts that have commas in them
	default:
		title = title || 2*filled <= s.rec.filled(0)
	}
	if !title {
		return nil
	}
	return withHint(status.New(status.InvalidArgument, "line %d: %q looks like a title, and not like the names of the fields", s.named, first),
		"say in which line the fields are named, with --header-line")
}

// locate takes the record that was read for the names, and finds the fields that are asked for.
func (s *csvSource) locate() error {
	if !s.shape.headless() {
		s.named, s.names = s.rec.line, make([]string, len(s.rec.ends))
		s.padded = s.rec.padded()
		for i := range s.names {
			s.names[i] = string(s.rec.field(i))
		}
		if bytes.IndexByte(s.rec.text, '\r') >= 0 && bytes.IndexByte(s.rec.text, '"') < 0 {
			return malformed(s.named, "the names of the fields have a carriage return in them: a line ends with LF or CRLF")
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
			return withHint(usage("line %d names no field %q, and has %d fields", s.named, c.name, len(s.names)),
				"the fields are %s", strings.Join(s.names, ", "))
		}
	}
	return nil
}

// column finds a field by its name, or by its number from 1; it is -1 if there is none. A name that is
// the same to the last space goes before one that differs in the spaces around it, or in capitals.
func (s *shape) column(names []string, name string) int {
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

// separators are what stands between the fields of files that are called CSV.
const separators = ",;\t|"

// separate finds what stands between the fields, and goes to the line that names them.
func (s *csvSource) separate() error {
	s.rec.comma = s.shape.comma
	for {
		lines, err := s.in.look(1)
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
	lines, err := s.in.look(1)
	if err == nil && !(s.shape.headless() && len(candidates(lines, false)) < 2) {
		lines, err = s.in.look(2)
	}
	if err != nil {
		return err
	}
	if len(lines) > 0 && s.shape.byName() && s.hasNames(lines[0], ',') {
		s.rec.comma = ',' // whatever else stands in the texts
		return nil
	}
	found := candidates(lines, s.shape.header == nil)
	if len(found) > 1 && s.shape.byName() {
		found = s.withNames(lines[0], found)
	}
	switch {
	case len(found) == 0:
		s.rec.comma = ','
	case len(found) == 1 || !s.shape.anyField():
		s.rec.comma = found[0] // the fields do not matter, if there are several
	default:
		return withHint(status.New(status.InvalidArgument, "line %d: its fields may be separated by %q or by %q", s.in.line+1, found[0], found[1]),
			"say which it is, with --delimiter")
	}
	return nil
}

// sepLine is the separator that a line tells Excel, as sep=; does, or 0.
func sepLine(line []byte) byte {
	text := bytes.ReplaceAll(chomp(line), []byte{'"'}, nil)
	if len(text) < 5 || !strings.EqualFold(string(text[:4]), "sep=") || len(bytes.Trim(text[5:], separators)) > 0 {
		return 0
	}
	return text[4]
}

// candidates are the separators that fit the first lines best: as often in each of them, or in
// each, or in one. Only where the first may be a title can that be the second.
func candidates(lines [][]byte, titled bool) (found []byte) {
	best := 0
	for i := range len(separators) {
		c, fit := separators[i], 0
		first := outside(lines[0], c)
		second := first
		if len(lines) > 1 {
			second = outside(lines[1], c)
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

// outside counts the separators of a line that are not within quotes.
func outside(line []byte, comma byte) (n int) {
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

// withNames leaves of the separators those with which a line has all names that are asked for.
func (s *csvSource) withNames(line []byte, found []byte) (left []byte) {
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

// hasNames says that a line has all names that are asked for, if this stands between its fields.
func (s *csvSource) hasNames(line []byte, comma byte) bool {
	probe := csvSource{shape: s.shape, in: s.in, rec: csvRecord{comma: comma}}
	_, ok := probe.rec.scan(line, 1)
	return ok && probe.locate() == nil
}
