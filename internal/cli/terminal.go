package cli

import (
	"fmt"
	"io"
	"sync"
	"unicode"
	"unicode/utf8"
)

// printable returns s with every character that a terminal would interpret replaced by a visible
// escape: control characters (including newline and tab), bidirectional controls, line separators and
// bytes that are not UTF-8. Use it for every user-chosen name or value in a table or a message.
//
// Backslashes are left alone, so applying it twice changes nothing. The result is for people to read
// and cannot always be decoded again.
func printable(s string) string { return string(appendPrintable(nil, []byte(s), false)) }

// appendData appends a key or value to a line of output. It is escaped like [printable] if stdout is a
// terminal. A pipe or a file gets the exact bytes, because scripts depend on them.
func (a *app) appendData(line, data []byte) []byte {
	if a.terminal {
		return appendPrintable(line, data, false)
	}
	return append(line, data...)
}

// appendPair appends a key, a tab and a value. Control characters in the key and value are escaped if stdout is
// a terminal.
func (a *app) appendPair(line, key, value []byte) []byte {
	return a.appendData(append(a.appendData(line, key), '\t'), value)
}

// appendPrintable appends text, escaped as described at [printable]. With keepLayout, newlines and tabs
// are kept. Characters that JSON allows unescaped in a string become \uXXXX, so valid JSON stays valid.
func appendPrintable(dst, text []byte, keepLayout bool) []byte {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		switch {
		case keepLayout && (r == '\n' || r == '\t'):
			dst = append(dst, byte(r))
		case r == '\n':
			dst = append(dst, `\n`...)
		case r == '\t':
			dst = append(dst, `\t`...)
		case r == '\r':
			dst = append(dst, `\r`...)
		case r < ' ' || r == utf8.RuneError && size == 1:
			dst = fmt.Appendf(dst, `\x%02x`, text[0])
		case r > '~' && unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp):
			dst = fmt.Appendf(dst, `\u%04x`, r)
		default:
			dst = append(dst, text[:size]...)
		}
		text = text[size:]
	}
	return dst
}

// terminalWriter is a writer that escapes everything a terminal would interpret except newlines and
// tabs. It covers output that is not escaped field by field, such as JSON. It is safe for concurrent use.
type terminalWriter struct {
	mu  sync.Mutex
	out io.Writer
	// partial is the incomplete character at the end of the previous write. A buffered writer may
	// split a character between two writes.
	partial []byte
}

// escapeIfTerminal wraps w in a terminalWriter if w is a terminal.
func escapeIfTerminal(w io.Writer) io.Writer {
	if isTerminal(w) {
		return &terminalWriter{out: w}
	}
	return w
}

func (w *terminalWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	text := append(w.partial, p...)
	end := len(text)
	for i := max(0, end-utf8.UTFMax+1); i < len(text); i++ {
		if !utf8.FullRune(text[i:]) {
			end = i
			break
		}
	}
	_, err := w.out.Write(appendPrintable(nil, text[:end], true))
	w.partial = append(text[:0], text[end:]...)
	if err != nil {
		return 0, err
	}
	return len(p), nil
}
