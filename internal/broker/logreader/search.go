package logreader

import (
	"bytes"
	"unicode"
	"unicode/utf8"

	"github.com/quirelog/quire/status"
)

// MaxSearchBytes limits the text of a ValueSearch.
const MaxSearchBytes = 1024

// ValueSearch selects the records whose value contains Text. The zero value selects all records.
type ValueSearch struct {
	Text       []byte
	IgnoreCase bool
}

func (s ValueSearch) check() error {
	if len(s.Text) > MaxSearchBytes {
		return status.New(status.InvalidArgument, "the text to search for must have at most %d bytes, got %d", MaxSearchBytes, len(s.Text))
	}
	return nil
}

// Matcher returns a function that reports whether a value is selected. The function is not safe for concurrent use.
func (s ValueSearch) Matcher() (func(value []byte) bool, error) {
	m := newValueMatcher(s)
	return m.matches, s.check()
}

// valueMatcher evaluates a ValueSearch. It is not safe for concurrent use.
type valueMatcher struct {
	ValueSearch
	// folded is reused for the case-folded copy of each value.
	folded []byte
}

func newValueMatcher(s ValueSearch) valueMatcher {
	if s.IgnoreCase {
		s.Text = appendFolded(nil, s.Text)
	}
	return valueMatcher{ValueSearch: s}
}

func (m *valueMatcher) matches(value []byte) bool {
	if m.IgnoreCase && len(m.Text) > 0 {
		m.folded = appendFolded(m.folded[:0], value)
		value = m.folded
	}
	return bytes.Contains(value, m.Text)
}

// appendFolded appends text in lower case. Unlike bytes.ToLower, it keeps the bytes that are not UTF-8, so that they
// do not all match each other.
func appendFolded(dst, text []byte) []byte {
	for i := 0; i < len(text); {
		c, size := text[i], 1
		if c >= utf8.RuneSelf {
			var r rune
			if r, size = utf8.DecodeRune(text[i:]); size > 1 {
				// Some letters have two lower-case forms, such as σ and ς.
				dst, i = utf8.AppendRune(dst, unicode.ToLower(unicode.ToUpper(r))), i+size
				continue
			}
		} else if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		dst, i = append(dst, c), i+size
	}
	return dst
}
