package jsonl

import (
	"errors"
	"fmt"
)

// scanner splits a JSON object into its members. It only finds the end of each value; the caller must validate
// it.
type scanner struct{ rest []byte }

// trim skips leading white space and returns the remaining input.
func (s *scanner) trim() []byte {
	for len(s.rest) > 0 && (s.rest[0] == ' ' || s.rest[0] == '\t' || s.rest[0] == '\n' || s.rest[0] == '\r') {
		s.rest = s.rest[1:]
	}
	return s.rest
}

// skip consumes c if it is the next byte after any white space, and reports whether it did.
func (s *scanner) skip(c byte) bool {
	if rest := s.trim(); len(rest) == 0 || rest[0] != c {
		return false
	}
	s.rest = s.rest[1:]
	return true
}

func (s *scanner) expect(c byte) error {
	switch {
	case s.skip(c):
		return nil
	case len(s.rest) == 0:
		return ErrTruncated
	}
	return fmt.Errorf("unexpected %q, expected %q", s.rest[0], c)
}

// member returns the decoded name and the raw value of the next member.
func (s *scanner) member() (name, value []byte, err error) {
	if rest := s.trim(); len(rest) > 0 && rest[0] != '"' {
		return nil, nil, fmt.Errorf("unexpected %q, expected a field name", rest[0])
	}
	if name, err = s.value(); err == nil {
		name, err = Text(name)
	}
	if err == nil {
		err = s.expect(':')
	}
	if err == nil {
		value, err = s.value()
	}
	return name, value, err
}

// value returns the raw bytes of the next value. They are not empty unless there is an error.
func (s *scanner) value() (value []byte, err error) {
	rest, n := s.trim(), 0
	if len(rest) == 0 {
		return nil, ErrTruncated
	}
	switch rest[0] {
	case '"':
		n, err = stringEnd(rest)
	case '{', '[':
		n, err = nestedEnd(rest)
	default:
		if n = wordEnd(rest); n == 0 {
			err = fmt.Errorf("unexpected %q, expected a value", rest[0])
		}
	}
	s.rest = rest[n:]
	return rest[:n:n], err
}

// nestedEnd returns the length of the object or array at the start of b.
func nestedEnd(b []byte) (int, error) {
	for i, depth := 0, 0; i < len(b); i++ {
		switch b[i] {
		case '"':
			n, err := stringEnd(b[i:])
			if err != nil {
				return 0, err
			}
			i += n - 1
		case '{', '[':
			depth++
		case '}', ']':
			if depth--; depth == 0 {
				return i + 1, nil
			}
		}
	}
	return 0, ErrTruncated
}

// stringEnd returns the length of the string at the start of b, including its quotes.
func stringEnd(b []byte) (int, error) {
	for i := 1; i < len(b); i++ {
		if i += indexSpecial(b[i:]); i >= len(b) {
			break
		}
		switch b[i] {
		case '"':
			return i + 1, nil
		case '\\':
			i++
		default:
			return 0, errors.New("string contains an unescaped control character")
		}
	}
	return 0, ErrTruncated
}

// wordEnd returns the length of the number or literal at the start of b.
func wordEnd(b []byte) int {
	for i, c := range b {
		if !(c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '.' || c == '-' || c == '+' || c == 'E') {
			return i
		}
	}
	return len(b)
}
