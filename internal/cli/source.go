package cli

import (
	"bytes"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// source yields the records of an input until it returns io.EOF. The caller owns the returned records.
type source interface {
	next() (item, error)
}

// item is a record with the one-based number of the input line where it starts.
type item struct {
	rec  record.Record
	line uint64
	// warning is a message about the record to show to the user. It is usually empty.
	warning string
}

// lineSource yields each input line as the value of a record.
type lineSource struct {
	in  *lineReader
	key []byte
	inputWarnings
}

func (s *lineSource) next() (item, error) {
	line, err := s.in.next(maxLine)
	if err != nil {
		return item{}, err
	}
	it := item{rec: record.Record{Key: s.key, Value: append([]byte{}, chomp(line)...)}, line: s.in.line}
	if it.line == 1 && !s.binary && bytes.IndexByte(it.rec.Value, '\r') >= 0 {
		s.warn(carriageReturn, "line 1 contains carriage returns; lines must end with LF or CRLF")
	}
	s.checkText(it.line, it.rec.Value)
	it.warning = s.drain()
	return it, nil
}

// malformed returns an error for an input line that does not match the format. The caller may replace its
// generic hint.
func malformed(line uint64, format string, args ...any) *cliError {
	err := status.New(status.InvalidArgument, format, args...)
	err.Message = "line " + number(line) + ": " + err.Message
	return &cliError{err: err, hint: "correct the input, or choose its format with --format"}
}
