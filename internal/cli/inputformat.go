package cli

import (
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/record"
)

// inputFormat holds the flags that describe how to parse the input of produce.
type inputFormat struct {
	format, encoding string
	// key is the default key for records that have none.
	key []byte
	// keyField, valueField, idField and timeField select input fields by name or, for CSV, by number.
	keyField, valueField, idField, timeField string
	dates                                    jsonl.DateOrder
	// comma is the CSV field separator, or 0 to detect it.
	comma byte
	// header is the line number of the CSV header, 0 if there is no header, or nil to detect it.
	header *uint64
}

// add registers the flags, except for --key.
func (s *inputFormat) add(flags *pflag.FlagSet) {
	flags.StringVar(&s.format, "format", "lines", "input format: lines, csv or jsonl")
	flags.StringVar(&s.encoding, "encoding", "", "character encoding of input that is not UTF-8, such as windows-1252; "+binaryEncoding+" keeps the raw bytes")
	flags.StringVar(&s.keyField, "key-field", "", "field to use as the key: a name, a JSON path such as user.id, or a CSV column number starting at 1")
	flags.StringVar(&s.valueField, "value-field", "", "field to use as the value (default: the whole input record)")
	flags.StringVar(&s.idField, "id-field", "", "field to use as the message ID for deduplication; see --message-id")
	flags.StringVar(&s.timeField, "time-field", "", "field to use as the record's timestamp")
	flags.StringVar((*string)(&s.dates), "date-order", "",
		"order of day and month in dates that do not start with the year: dmy or mdy")
	flags.Var((*separator)(&s.comma), "delimiter", "CSV field delimiter, such as ';' or tab (default: detected)")
	flags.Var((*lineNumber)(s), "header-line", "line number of the CSV header, or 0 for no header (default: detected)")
}

// check rejects invalid combinations of flags.
func (s *inputFormat) check() error {
	switch {
	case s.format != "lines" && s.format != "csv" && s.format != "jsonl":
		return usage("--format must be lines, csv or jsonl, got %q", s.format)
	case s.format == "lines" && s.anyField():
		return usage("--key-field and the other field flags require --format csv or jsonl")
	case s.format != "csv" && (s.comma != 0 || s.header != nil):
		return usage("--delimiter and --header-line require --format csv")
	case s.dates != "" && s.dates != jsonl.DayFirst && s.dates != jsonl.MonthFirst:
		return usage("--date-order must be dmy or mdy, got %q", s.dates)
	case s.headless() && s.byName():
		return usage("with --header-line 0 the fields have no names: use column numbers, starting at 1")
	case s.keyField != "" && s.key != nil:
		return usage("--key and --key-field are mutually exclusive")
	}
	return nil
}

// source returns a source that parses records in this format.
func (s *inputFormat) source(in io.Reader) (source, error) {
	text, err := newDecoder(in, s.encoding)
	if err != nil {
		return nil, err
	}
	lines, told := newLineReader(text), inputWarnings{binary: s.encoding == binaryEncoding, order: s.dates}
	lines.cr = s.format != "lines"
	switch s.format {
	case "csv":
		return &csvSource{in: lines, shape: s, inputWarnings: told}, nil
	case "jsonl":
		return &jsonSource{in: lines, shape: s, inputWarnings: told}, nil
	}
	return &lineSource{in: lines, key: s.key, inputWarnings: told}, nil
}

func (s *inputFormat) anyField() bool { return s.keyField+s.valueField+s.idField+s.timeField != "" }

// headless reports whether the CSV input has no header.
func (s *inputFormat) headless() bool { return s.header != nil && *s.header == 0 }

// byName reports whether any field is selected by name rather than by number.
func (s *inputFormat) byName() bool {
	for _, name := range []string{s.keyField, s.valueField, s.idField, s.timeField} {
		if _, err := strconv.ParseUint(name, 10, 16); err != nil && name != "" {
			return true
		}
	}
	return false
}

// setMessageID adds a message ID header to rec. The ID must not be empty.
func setMessageID(rec *record.Record, id []byte) error {
	if len(id) == 0 {
		return errors.New("the message ID must not be empty")
	}
	rec.Headers = append(rec.Headers, record.MessageID(string(id)))
	return nil
}

// separator is the flag value of --delimiter.
type separator byte

func (s *separator) String() string {
	if *s == 0 {
		return ""
	}
	return string(rune(*s))
}

// Type implements pflag.Value.
func (s *separator) Type() string { return "character" }

// Set implements pflag.Value.
func (s *separator) Set(text string) error {
	if text == "tab" || text == `\t` {
		text = "\t"
	}
	if len(text) != 1 || text[0] >= 0x80 || strings.ContainsAny(text, "\"\r\n ") {
		return errors.New("must be a single character such as ; or the word tab")
	}
	*s = separator(text[0])
	return nil
}

// lineNumber is the flag value of --header-line. It sets the header field of an inputFormat.
type lineNumber inputFormat

func (l *lineNumber) String() string {
	if l.header == nil {
		return ""
	}
	return strconv.FormatUint(*l.header, 10)
}

// Type implements pflag.Value.
func (l *lineNumber) Type() string { return "line" }

// Set implements pflag.Value.
func (l *lineNumber) Set(text string) error {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return errors.New("must be a line number or 0")
	}
	l.header = &n
	return nil
}
