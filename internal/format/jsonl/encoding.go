package jsonl

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Byte order marks.
const (
	bomUTF8    = "\xef\xbb\xbf"
	bomUTF16LE = "\xff\xfe"
	bomUTF16BE = "\xfe\xff"
	bomUTF32LE = "\xff\xfe\x00\x00"
	bomUTF32BE = "\x00\x00\xfe\xff"
)

// EncodingError reports input that cannot be converted to UTF-8 without guessing or losing data.
type EncodingError struct {
	Reason string
	// Guess is the name of the encoding that the input probably has, or empty.
	Guess string
}

func (e *EncodingError) Error() string { return e.Reason }

// NewTextReader returns a reader that yields in as UTF-8 without a byte order mark. Input that starts
// with a UTF-16 byte order mark is converted. Input without a mark is converted from fallback, or passed
// through unchanged if fallback is nil.
//
// Nothing is read before the first Read, and no Read waits for more input than it needs, so in may be a
// slow stream. Read returns the errors of in unchanged, and an [*EncodingError] for UTF-32, malformed
// UTF-16, or input that looks like UTF-16 but has neither a mark nor a fallback.
func NewTextReader(in io.Reader, fallback encoding.Encoding) io.Reader {
	return &textReader{in: in, fallback: fallback}
}

type textReader struct {
	in       io.Reader
	fallback encoding.Encoding
	// text reads the input as UTF-8, and err is the error from detecting the input's encoding. The first Read
	// sets them.
	text io.Reader
	err  error
}

func (r *textReader) Read(p []byte) (int, error) {
	if r.text == nil && r.err == nil {
		r.text, r.err = detectEncoding(r.in, r.fallback)
	}
	if r.err != nil {
		return 0, r.err
	}
	return r.text.Read(p)
}

func detectEncoding(in io.Reader, fallback encoding.Encoding) (io.Reader, error) {
	r := bufio.NewReader(in)
	mark, err := PeekPrefix(r, bomUTF8, bomUTF16LE, bomUTF16BE, bomUTF32LE, bomUTF32BE)
	if err != nil {
		return nil, err
	}
	if _, err := r.Discard(len(mark)); err != nil {
		return nil, err
	}
	switch {
	case mark == bomUTF32LE || mark == bomUTF32BE:
		return nil, &EncodingError{Reason: "the input is UTF-32, which is not supported; convert it to UTF-8"}
	case mark == bomUTF16LE:
		return transform.NewReader(r, utf16Decoder{order: binary.LittleEndian}), nil
	case mark == bomUTF16BE:
		return transform.NewReader(r, utf16Decoder{order: binary.BigEndian}), nil
	case mark == bomUTF8 || fallback == unicode.UTF8:
		return r, nil
	case fallback != nil:
		return fallback.NewDecoder().Reader(r), nil
	}
	return r, rejectUnmarkedUTF16(r)
}

// PeekPrefix returns the longest of prefixes that r starts with, or "", without consuming it. It waits for
// another byte only while a longer prefix can still match.
func PeekPrefix(r *bufio.Reader, prefixes ...string) (string, error) {
	match := ""
	for n := 1; ; n++ {
		head, err := r.Peek(n)
		if errors.Is(err, io.EOF) {
			return match, nil
		}
		if err != nil {
			return "", err
		}
		undecided := false
		for _, prefix := range prefixes {
			if prefix == string(head) {
				match = prefix
			} else if strings.HasPrefix(prefix, string(head)) {
				undecided = true
			}
		}
		if !undecided {
			return match, nil
		}
	}
}

// rejectUnmarkedUTF16 returns an error if every other byte of the first four is zero. It checks only
// bytes that have already arrived.
func rejectUnmarkedUTF16(r *bufio.Reader) error {
	head, _ := r.Peek(min(r.Buffered(), 4))
	if len(head) < 4 || (head[0] == 0) == (head[1] == 0) || (head[0] == 0) != (head[2] == 0) || (head[1] == 0) != (head[3] == 0) {
		return nil
	}
	guess := "utf-16le"
	if head[0] == 0 {
		guess = "utf-16be"
	}
	return &EncodingError{Reason: "the input looks like UTF-16 without a byte order mark", Guess: guess}
}

// utf16Decoder converts UTF-16 to UTF-8. The decoder in x/text replaces malformed input with U+FFFD,
// which would silently change the last record of a truncated file. This one returns an error.
type utf16Decoder struct {
	transform.NopResetter
	order binary.ByteOrder
}

// Transform implements transform.Transformer.
func (d utf16Decoder) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	for len(src)-read >= 2 {
		r, size := rune(d.order.Uint16(src[read:])), 2
		if utf16.IsSurrogate(r) {
			if size = 4; len(src)-read < size {
				break
			}
			if r = utf16.DecodeRune(r, rune(d.order.Uint16(src[read+2:]))); r == utf8.RuneError {
				return written, read, &EncodingError{Reason: "the UTF-16 input contains half of a surrogate pair"}
			}
		}
		if len(dst)-written < utf8.RuneLen(r) {
			return written, read, transform.ErrShortDst
		}
		written += utf8.EncodeRune(dst[written:], r)
		read += size
	}
	switch {
	case read == len(src):
		return written, read, nil
	case atEOF:
		return written, read, &EncodingError{Reason: "the UTF-16 input ends in the middle of a character"}
	}
	return written, read, transform.ErrShortSrc
}
