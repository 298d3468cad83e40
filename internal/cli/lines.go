package cli

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// maxLine is the maximum size of one record in the input. It allows for the largest value plus a key, headers
// and JSON escapes.
const maxLine = 2*record.MaxValueBound + 1<<20

// lineReader splits its input into lines and counts them. A line ends with LF, CRLF or the end of the input.
type lineReader struct {
	in   *bufio.Reader
	line uint64
	// long is the buffer for a line that does not fit in the bufio.Reader.
	long []byte
	// peeked holds lines that were read ahead and that next has yet to return. err, if set, is returned after
	// them.
	peeked [][]byte
	err    error
	// cr also accepts input whose lines all end with a bare CR, as on classic Mac OS.
	cr bool
}

func newLineReader(in io.Reader) *lineReader {
	return &lineReader{in: bufio.NewReaderSize(in, 256<<10)}
}

// next returns the next line, including its line ending. The result is valid until the next call. It fails if
// the line exceeds the given size in bytes.
func (r *lineReader) next(room int) (line []byte, err error) {
	r.line++
	if len(r.peeked) > 0 {
		line, r.peeked = r.peeked[0], r.peeked[1:]
		return line, nil
	}
	if r.err == nil {
		line, r.err = r.read(room)
	}
	if r.line == 1 && r.cr && r.err == nil && !bytes.HasSuffix(line, []byte{'\n'}) && bytes.IndexByte(line, '\r') >= 0 {
		// The input has no LF, so this line is all of it. Split it at each CR.
		r.peeked = bytes.SplitAfter(bytes.ReplaceAll(line, []byte{'\r'}, []byte{'\n'}), []byte{'\n'})
		line, r.peeked = r.peeked[0], r.peeked[1:]
	}
	return line, r.err
}

func (r *lineReader) read(room int) ([]byte, error) {
	line, err := r.in.ReadSlice('\n')
	if err == nil && len(line) <= room {
		return line, nil
	}
	r.long = append(r.long[:0], line...)
	for errors.Is(err, bufio.ErrBufferFull) && len(r.long) <= room {
		line, err = r.in.ReadSlice('\n')
		r.long = append(r.long, line...)
	}
	switch {
	case len(r.long) > room:
		return nil, status.New(status.RecordTooLarge,
			"line %d: the record exceeds %d bytes", r.line, maxLine)
	case errors.Is(err, io.EOF) && len(r.long) > 0:
		return r.long, nil
	case err == nil:
		return r.long, nil
	}
	return nil, err
}

// peek returns up to n upcoming non-blank lines without consuming them.
func (r *lineReader) peek(n int) (lines [][]byte, err error) {
	const most = 100 // limit on buffered lines, including blank ones
	begin := r.line
	var held [][]byte
	for len(lines) < n && len(held) < most && err == nil {
		var line []byte
		if line, err = r.next(maxLine); err != nil {
			break
		}
		line = bytes.Clone(line)
		held = append(held, line)
		if len(bytes.TrimSpace(line)) > 0 {
			lines = append(lines, line)
		}
	}
	r.line, r.peeked = begin, append(held, r.peeked...)
	if errors.Is(err, io.EOF) || len(lines) > 0 {
		err = nil // next returns the error after the peeked lines
	}
	return lines, err
}

// chomp removes the line ending.
func chomp(line []byte) []byte {
	line = bytes.TrimSuffix(line, []byte{'\n'})
	return bytes.TrimSuffix(line, []byte{'\r'})
}
