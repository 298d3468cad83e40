package cli

import (
	"bufio"
	"compress/gzip"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/status"
)

// decoder is a reader that decompresses its input and converts it to UTF-8. It detects the format on the
// first Read.
type decoder struct {
	in io.Reader
	// plain is the encoding of text without a byte order mark; nil is UTF-8.
	plain encoding.Encoding
	out   io.Reader
}

func (d *decoder) Read(p []byte) (int, error) {
	if d.out == nil {
		text, err := decompress(d.in)
		if err != nil {
			return 0, err
		}
		d.out = jsonl.NewTextReader(text, d.plain)
	}
	n, err := d.out.Read(p)
	var bad *jsonl.EncodingError
	switch {
	case !errors.As(err, &bad):
		return n, err
	case bad.Guess != "":
		return n, withHint(status.New(status.InvalidArgument, "line 1: %w", err),
			"use --encoding %s, or --encoding %s to keep the raw bytes", bad.Guess, binaryEncoding)
	}
	return n, withHint(status.New(status.InvalidArgument, "%w", err), "export the file again as UTF-8")
}

// binaryEncoding is the value of --encoding that disables decompression and transcoding.
const binaryEncoding = "binary"

// newDecoder returns a reader that yields the input as UTF-8 text. name is the value of --encoding.
func newDecoder(in io.Reader, name string) (io.Reader, error) {
	if name == binaryEncoding {
		return in, nil
	}
	if name == "" {
		return &decoder{in: in}, nil
	}
	plain, err := htmlindex.Get(name)
	if err != nil {
		return nil, withHint(usage("unknown --encoding %q", name),
			"use an encoding name such as utf-8, utf-16le, windows-1252 or shift_jis, or %s", binaryEncoding)
	}
	return &decoder{in: in, plain: plain}, nil
}

// Magic numbers of the file formats that are recognized.
const (
	gzipMagic = "\x1f\x8b"
	zstdMagic = "\x28\xb5\x2f\xfd"
	zipMagic  = "PK\x03\x04"
	oleMagic  = "\xd0\xcf\x11\xe0"
)

// headSize is the size of the buffer used to peek at the magic number. It is small so that later, larger reads
// bypass the buffer.
const headSize = 4 << 10

// decompress returns a reader that decompresses gzip or zstd input and passes other input through. It rejects
// zip archives and Office workbooks.
func decompress(in io.Reader) (io.Reader, error) {
	r := bufio.NewReaderSize(in, headSize)
	found, err := jsonl.PeekPrefix(r, gzipMagic, zstdMagic, zipMagic, oleMagic)
	if err != nil {
		return nil, err
	}
	var out io.Reader = r
	switch found {
	case gzipMagic:
		out, err = gzip.NewReader(r)
	case zstdMagic:
		out, err = zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxDecompressBytes))
	case zipMagic, oleMagic:
		return nil, withHint(status.New(status.InvalidArgument, "the input is a workbook or an archive, not text"),
			"save the sheet as CSV UTF-8, or unpack the archive")
	default:
		return out, nil
	}
	if err != nil {
		return nil, corruptInputError(err)
	}
	return &decompressReader{out}, nil
}

// maxDecompressBytes limits the memory that zstd input can make the decoder allocate.
const maxDecompressBytes = 128 << 20

// decompressReader wraps a decompressor and reports its errors as corrupt input.
type decompressReader struct{ in io.Reader }

func (u *decompressReader) Read(p []byte) (int, error) {
	n, err := u.in.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = corruptInputError(err)
	}
	return n, err
}

func corruptInputError(err error) error {
	return withHint(status.New(status.InvalidArgument, "the compressed input is corrupt or truncated: %w", err),
		"recreate the file or copy it again")
}
