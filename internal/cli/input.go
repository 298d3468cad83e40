package cli

import (
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// input is the record source of produce, together with the underlying file.
type input struct {
	source
	reader io.Reader
	file   io.Closer
	// beforeRead, if set, is called before each read, which may block. If it returns an error, the read fails
	// with it.
	beforeRead func() error
	// size is the length of the input in bytes, or 0 if unknown. read counts the bytes read so far.
	size int64
	read atomic.Int64
}

func (in *input) Read(p []byte) (int, error) {
	if in.beforeRead != nil {
		if err := in.beforeRead(); err != nil {
			return 0, err
		}
	}
	n, err := in.reader.Read(p)
	in.read.Add(int64(n))
	return n, err
}

func (in *input) Close() error { return in.file.Close() }

// input validates the flags and opens the record source: --value, a file or stdin.
func (a *app) input(files []string, f *produceFlags) (*input, error) {
	shape := &f.shape
	if f.key != nil {
		shape.key = []byte(*f.key)
	}
	if f.value != nil {
		if len(files) > 0 || shape.format != "lines" || shape.anyField() {
			return nil, usage("--value writes a single record and cannot be used with FILE, --format or the --*-field flags")
		}
		return a.singleInput(f)
	}
	if f.messageID != nil {
		return nil, usage("--message-id requires --value; use --id-field for records from a file or stdin")
	}
	if err := shape.check(); err != nil {
		return nil, err
	}
	in, err := a.open(files)
	if err != nil {
		return nil, err
	}
	if in.source, err = shape.source(in); err != nil {
		_ = in.Close()
		return nil, err
	}
	return in, nil
}

// singleInput returns an input with the one record given by --value.
func (a *app) singleInput(f *produceFlags) (*input, error) {
	value, err := a.readValue(*f.value)
	if err != nil {
		return nil, err
	}
	rec := record.Record{Key: f.shape.key, Value: value}
	if f.messageID != nil {
		if err := setMessageID(&rec, []byte(*f.messageID)); err != nil {
			return nil, usage("--message-id: %w", err)
		}
	}
	return &input{source: &singleSource{item: &item{rec: rec, line: 1}}, file: io.NopCloser(nil)}, nil
}

// readValue returns a value given as an argument, or the contents of stdin if arg is "-".
func (a *app) readValue(arg string) ([]byte, error) {
	if arg != "-" {
		return []byte(arg), nil
	}
	value, err := io.ReadAll(io.LimitReader(a.stdin, record.MaxValueBound+1))
	if err != nil {
		return nil, status.New(status.Internal, "cannot read stdin: %w", err)
	}
	if len(value) > record.MaxValueBound {
		return nil, status.New(status.RecordTooLarge, "the value exceeds %d bytes", record.MaxValueBound)
	}
	return value, nil
}

func (a *app) open(files []string) (*input, error) {
	if len(files) == 0 || files[0] == "-" {
		if isTerminal(a.stdin) {
			fmt.Fprintln(a.stderr, "quire: reading from stdin; press Ctrl-D to finish")
		}
		return &input{file: io.NopCloser(a.stdin), reader: a.stdin}, nil
	}
	file, err := os.Open(files[0])
	if err != nil {
		return nil, withHint(usage("cannot read the input: %w", err), "pass an existing file, or - for stdin")
	}
	in := &input{file: file, reader: file}
	if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
		in.size = info.Size()
	} else if err == nil && info.IsDir() {
		_ = file.Close()
		return nil, usage("cannot read the input: %s is a directory", files[0])
	}
	return in, nil
}

// singleSource is a source that yields one record.
type singleSource struct{ item *item }

func (o *singleSource) next() (item, error) {
	if o.item == nil {
		return item{}, io.EOF
	}
	it := *o.item
	o.item = nil
	return it, nil
}
