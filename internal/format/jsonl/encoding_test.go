package jsonl_test

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/quirelog/quire/internal/format/jsonl"
)

func TestTextReaderConvertsMarkedInput(t *testing.T) {
	for input, want := range map[string]string{
		"":                              "",
		"a":                             "a",
		"\xef\xbb":                      "\xef\xbb",
		"\xef\xbb\xbfa\n":               "a\n",
		"\xff\xfe":                      "",
		"\xff\xfea\x00\x3d\xd8\x00\xde": "a😀",
		"\xfe\xff\x00a\xff\xfd":         "a\ufffd",
		"\xff\xfe" + strings.Repeat("\xac\x20", 5000): strings.Repeat("€", 5000),
	} {
		for _, in := range []io.Reader{strings.NewReader(input), iotest.OneByteReader(strings.NewReader(input))} {
			if got, err := io.ReadAll(jsonl.NewTextReader(in, nil)); err != nil || string(got) != want {
				t.Errorf("%.20q: got %.20q, %v", input, got, err)
			}
		}
	}
}

func TestTextReaderRejectsLossyInput(t *testing.T) {
	for _, input := range []string{
		"\xff\xfea\x00b", "\xff\xfea\x00\x3d\xd8", "\xff\xfe\x3d\xd8a\x00", "\xff\xfe\x00\x00a\x00\x00\x00", "\x00\x00\xfe\xff\x00\x00\x00a", "{\x00}\x00",
	} {
		var bad *jsonl.EncodingError
		if got, err := io.ReadAll(jsonl.NewTextReader(strings.NewReader(input), nil)); !errors.As(err, &bad) {
			t.Errorf("%q: got %q, %v", input, got, err)
		}
	}
}

// A second read of the input would block on a slow stream. Here it returns an error instead.
func TestTextReaderDoesNotReadAhead(t *testing.T) {
	blocked := errors.New("the read would block")
	for _, input := range []string{"\n", "\xef\xbb\xbf\n", "\xff\xfe\n\x00", "\xfe\xff\x00\n"} {
		r := jsonl.NewTextReader(io.MultiReader(strings.NewReader(input), iotest.ErrReader(blocked)), nil)
		buf := make([]byte, 100)
		if n, err := r.Read(buf); err != nil || string(buf[:n]) != "\n" {
			t.Errorf("%q: got %q, %v", input, buf[:n], err)
		}
		if _, err := r.Read(buf); !errors.Is(err, blocked) {
			t.Errorf("%q: got %v, want the error of the input", input, err)
		}
	}
}

func TestParseTimeAcceptsCommonFormats(t *testing.T) {
	want := time.Date(2026, 3, 4, 9, 0, 0, 0, time.UTC)
	for _, text := range []string{"2026-03-04 09:00:00Z", "2026-03-04T10:00:00+0100", "2026-03-04 10:00 +01", "2026-03-04 09:00", " 1772614800 "} {
		if got, err := jsonl.ParseTime(text); err != nil || !got.Equal(want) {
			t.Errorf("%q: got %s, %v", text, got, err)
		}
	}
	for _, text := range []string{"03/04/2026", "2026-03-04T10:00:00.5 0100", "2026-03-04 1 0:00"} {
		if got, err := jsonl.ParseTime(text); err == nil {
			t.Errorf("%q was accepted as %s", text, got)
		}
	}
}
