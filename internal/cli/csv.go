package cli

import (
	"bytes"
	"errors"
	"io"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// csvSource makes each record of a CSV input (RFC 4180) a value: the text as
// it stood, without its line end. The first record names the fields. Quoted
// fields may hold line ends, so a record may be several lines. encoding/csv
// would give the fields but not the text that they were made from.
type csvSource struct {
	in    *lineReader
	shape *shape
	// names are those of the fields, of line named; headed says that they were looked for.
	names  []string
	named  uint64
	headed bool
	// padded reports whether the header has a space after every separator. Such spaces are then not data.
	padded bool
	// columns are where the fields stand that the shape names.
	columns columns
	rec     csvRecord
	// held: rec is a record that was read to see whether the names are above it, or ahead is why
	// there is none.
	held  bool
	ahead error
	remarks
}

func (s *csvSource) next() (item, error) {
	if !s.headed {
		if err := s.head(); err != nil {
			return item{}, err
		}
		s.headed = true
	}
	err := s.ahead
	if !s.held {
		err = s.read()
	}
	s.held, s.ahead = false, nil
	if err != nil {
		return item{}, err
	}
	return s.item()
}

// item makes the record that was read one for the topic.
func (s *csvSource) item() (item, error) {
	it := item{rec: record.Record{Key: s.shape.key}, line: s.rec.line}
	if err := s.fits(); err != nil {
		return item{}, err
	}
	if at := s.columns.value; at >= 0 {
		it.rec.Value = s.text(at)
	} else {
		it.rec.Value = append([]byte{}, s.rec.text...)
	}
	if at := s.columns.key; at >= 0 {
		if it.rec.Key = s.text(at); len(it.rec.Key) == 0 {
			s.remark(emptyKey, "line %d has no text in the field %s, and an empty key", it.line, s.shape.keyField)
		}
	}
	if at := s.columns.id; at >= 0 {
		if err := identify(&it.rec, bytes.TrimSpace(s.rec.field(at))); err != nil {
			return item{}, malformed(it.line, "%w", err)
		}
	}
	if at := s.columns.time; at >= 0 {
		var err error
		if it.rec.Time, err = s.when(it.line, string(bytes.TrimSpace(s.rec.field(at)))); err != nil {
			return item{}, malformed(it.line, "%w", err)
		}
	}
	s.checkText(it.line, it.rec.Value)
	it.remark = s.take()
	return it, nil
}

// text returns a field for use as a key or value. Spaces around an unquoted field are data, as in RFC 4180,
// except for the padding after the separators of a padded file. The user is warned once about any that remain.
func (s *csvSource) text(i int) []byte {
	text := s.rec.field(i)
	if !bytes.Equal(text, s.rec.raw(i)) {
		return text // it is quoted
	}
	if s.padded && i > 0 {
		text = bytes.TrimLeft(text, " ")
	}
	if bytes.HasPrefix(text, []byte{' '}) || i == s.columns.key && len(bytes.TrimSpace(text)) < len(text) {
		s.remark(spaceInField, "line %d: the spaces around %.40q in field %d are stored with it", s.rec.line, text, i+1)
	}
	return text
}

// fits checks a record against the names: where one has more fields or fewer, its separators may not be
// what they seem.
func (s *csvSource) fits() error {
	have, want := len(s.rec.ends), len(s.names)
	if last := s.columns.last(); last >= have {
		return malformed(s.rec.line, "the record has %d fields, and field %d is asked for", have, last+1)
	}
	if have == want || want == 0 || have > want && s.rec.filled(want) == 0 {
		return nil
	}
	if have > want && s.columns.last() > 0 {
		bad := malformed(s.rec.line, "the record has %d fields, and line %d names %d: which of them is field %d is not certain",
			have, s.named, want, s.columns.last()+1)
		bad.hint = "put a field in quotes that has the separator in it, or say --delimiter"
		return bad
	}
	s.remark(otherWidth, "line %d has %d fields, and line %d names %d", s.rec.line, have, s.named, want)
	return nil
}

// read reads the next record that is not empty.
func (s *csvSource) read() error {
	for {
		if err := s.scan(); err != nil || !s.rec.blank() {
			return err
		}
	}
}

// scan reads the next record that is not an empty line.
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
				return malformed(s.in.line, "field %d goes on after its closing quote; it begins in line %d",
					len(r.ends)+1, r.opened)
			}
			if !more {
				return nil
			}
			line, err = s.in.next(maxLine - len(r.text))
			if errors.Is(err, io.EOF) || status.CodeOf(err) == status.RecordTooLarge {
				return malformed(r.opened, "the quote that opens field %d is never closed", len(r.ends)+1)
			}
			if err != nil {
				return err
			}
		}
	}
}

// csvRecord is one record that is read line by line.
type csvRecord struct {
	// comma is what stands between fields.
	comma byte
	// line is where the record begins, and opened where its last quoted field does.
	line, opened uint64
	text         []byte
	// ends are where the fields end; each begins after the comma before it.
	ends  []int
	state csvState
}

// csvState is where in a field the scanner stands.
type csvState uint8

const (
	atField csvState = iota
	inPlain
	inQuotes
	// afterQuote: at a quote within quotes, which closes the field or is the
	// first of two that stand for one.
	afterQuote
	// closed: after a space behind the closing quote.
	closed
)

func (r *csvRecord) reset(line uint64) {
	r.line, r.text, r.ends, r.state = line, r.text[:0], r.ends[:0], atField
}

// scan takes the record's next line, of this number. more says that the record goes on in the
// line after it; ok is false where a quoted field goes on after its quote. A
// quote within a field that does not begin with one is text.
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
			r.state, r.opened = inQuotes, number
		case c == ' ' && r.state == atField:
			// The field may begin after it.
		case c == ' ' && r.state >= afterQuote:
			r.state = closed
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

// quoted says whether a text that begins with a quote has a whole quoted field before the next comma.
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

// raw is the text of a field as it stands.
func (r *csvRecord) raw(i int) []byte {
	begin := 0
	if i > 0 {
		begin = r.ends[i-1] + 1
	}
	return r.text[begin:r.ends[i]]
}

// field returns a copy of the text of a field, without its quotes and what stands around them. The
// spaces around a text without quotes are part of it, as RFC 4180 has it.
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
	return r.filled(1) > 0
}

// filled counts the fields from number from on that are not empty.
func (r *csvRecord) filled(from int) (n int) {
	for i := from; i < len(r.ends); i++ {
		if len(bytes.TrimSpace(r.raw(i))) > 0 {
			n++
		}
	}
	return n
}

// blank says that the record has nothing but separators and spaces, as spreadsheets leave them.
func (r *csvRecord) blank() bool {
	for _, c := range r.text {
		if c != r.comma && c != ' ' && c != '\t' {
			return false
		}
	}
	return true
}
