package lua

import "strings"

// matcher matches a Lua pattern by backtracking. That can take exponential time, so each attempt counts against the
// script's step limit.
type matcher struct {
	th               *Thread
	subject, pattern string
	anchored         bool
	captures         []span
	depth            int
}

// span is the part of the subject that a capture matched. end is a position, or unclosed or positionOnly.
type span struct{ start, end int }

const (
	unclosed     = -1
	positionOnly = -2

	maxCaptures     = 32
	maxPatternDepth = 200
)

func newMatcher(th *Thread, subject, pattern string) *matcher {
	pattern, anchored := strings.CutPrefix(pattern, "^")
	return &matcher{th: th, subject: subject, pattern: pattern, anchored: anchored}
}

// matchAt returns the end of the match that starts at the given position, or -1.
func (m *matcher) matchAt(at int) int {
	m.captures, m.depth = m.captures[:0], 0
	return m.match(at, m.pattern)
}

func (m *matcher) captured() []Value {
	m.th.Charge(4 * len(m.captures))
	values := make([]Value, len(m.captures))
	for i, c := range m.captures {
		switch c.end {
		case unclosed:
			m.th.Fail("unfinished capture")
		case positionOnly:
			values[i] = float64(c.start + 1)
		default:
			values[i] = m.subject[c.start:c.end]
		}
	}
	return values
}

// results returns the captures, or the whole match if the pattern has none.
func (m *matcher) results(start, end int) []Value {
	if len(m.captures) == 0 {
		return one(m.subject[start:end])
	}
	return m.captured()
}

// match matches the rest of the pattern, p, at a position. It returns the end of the match or -1.
func (m *matcher) match(at int, p string) int {
	if m.depth++; m.depth > maxPatternDepth {
		m.th.Fail("pattern too complex")
	}
	for m.th.Charge(1); p != "" && at >= 0; {
		at, p = m.step(at, p)
	}
	m.depth--
	return at
}

// step matches the first item of p, and returns the next position, or -1, and the rest of the pattern. For an item that
// may need to backtrack, step matches the whole remaining pattern recursively and returns an empty rest.
func (m *matcher) step(at int, p string) (next int, rest string) {
	m.th.Charge(1)
	switch {
	case p[0] == '(':
		return m.openCapture(at, p[1:]), ""
	case p[0] == ')':
		return m.closeCapture(at, p[1:]), ""
	case p == "$" && at == len(m.subject):
		return at, ""
	case p == "$":
		return -1, ""
	case len(p) > 1 && p[0] == '%' && (p[1] == 'b' || p[1] == 'f' || isDigit(p[1])):
		return m.special(at, p[1], p[2:])
	}
	class, rest := m.cutClass(p)
	switch suffix := rest[:min(len(rest), 1)]; suffix {
	case "?", "*", "+":
		end, least := at, at
		for (suffix != "?" || end == at) && m.accepts(class, end) {
			end++
		}
		if suffix == "+" {
			least++
		}
		for ; end >= least; end-- {
			if next = m.match(end, rest[1:]); next >= 0 {
				return next, ""
			}
		}
	case "-":
		for ; ; at++ {
			if next = m.match(at, rest[1:]); next >= 0 || !m.accepts(class, at) {
				return next, ""
			}
		}
	default:
		if m.accepts(class, at) {
			return at + 1, rest
		}
	}
	return -1, ""
}

func (m *matcher) openCapture(at int, p string) int {
	if len(m.captures) == maxCaptures {
		m.th.Fail("too many captures")
	}
	c := span{at, unclosed}
	if strings.HasPrefix(p, ")") {
		c.end, p = positionOnly, p[1:]
	}
	m.captures = append(m.captures, c)
	end := m.match(at, p)
	if end < 0 {
		m.captures = m.captures[:len(m.captures)-1]
	}
	return end
}

func (m *matcher) closeCapture(at int, p string) int {
	for i := len(m.captures) - 1; i >= 0; i-- {
		if m.captures[i].end == unclosed {
			m.captures[i].end = at
			end := m.match(at, p)
			if end < 0 {
				m.captures[i].end = unclosed
			}
			return end
		}
	}
	m.th.Fail("invalid pattern capture")
	return -1
}

// special matches a balanced pair (%b), a frontier (%f) or an earlier capture (%1). kind is the byte after the percent
// sign, and p is the pattern after that byte.
func (m *matcher) special(at int, kind byte, p string) (next int, rest string) {
	s := m.subject
	switch kind {
	case 'b':
		if len(p) < 2 {
			m.th.Fail("unbalanced pattern")
		}
		for i, open := at+1, 1; i < len(s) && s[at] == p[0]; i++ {
			if m.th.Charge(1); s[i] == p[1] {
				if open--; open == 0 {
					return i + 1, p[2:]
				}
			} else if s[i] == p[0] {
				open++
			}
		}
	case 'f':
		if !strings.HasPrefix(p, "[") {
			m.th.Fail("missing '[' after '%%f' in pattern")
		}
		var before, after byte
		if at > 0 {
			before = s[at-1]
		}
		if at < len(s) {
			after = s[at]
		}
		if set, rest := m.cutClass(p); !inSet(set, before) && inSet(set, after) {
			return at, rest
		}
	default:
		i := int(kind) - '1'
		if i < 0 || i >= len(m.captures) || m.captures[i].end == unclosed {
			m.th.Fail("invalid capture index")
		}
		if c := m.captures[i]; c.end != positionOnly {
			if m.th.Charge((c.end - c.start) / bytesPerStep); strings.HasPrefix(s[at:], s[c.start:c.end]) {
				return at + c.end - c.start, p
			}
		}
	}
	return -1, ""
}

// cutClass splits p after its first character class: a byte, an escape or a set in brackets.
func (m *matcher) cutClass(p string) (class, rest string) {
	n := 1
	switch p[0] {
	case '%':
		if n = 2; len(p) < n {
			m.th.Fail("malformed pattern (ends with '%%')")
		}
	case '[':
		if strings.HasPrefix(p, "[^") {
			n++
		}
		for start := n; n < len(p) && (p[n] != ']' || n == start); n++ {
			if p[n] == '%' {
				n++
			}
		}
		m.th.Charge(n)
		if n++; n > len(p) {
			m.th.Fail("malformed pattern (missing ']')")
		}
	}
	return p[:n], p[n:]
}

// accepts reports whether the subject has a byte of the class at the given position.
func (m *matcher) accepts(class string, at int) bool {
	if m.th.Charge(1 + len(class)/4); at >= len(m.subject) {
		return false
	}
	switch c := m.subject[at]; class[0] {
	case '.':
		return true
	case '%':
		return inClass(class[1], c)
	case '[':
		return inSet(class, c)
	default:
		return class[0] == c
	}
}

// inSet reports whether c belongs to a set, which includes its brackets.
func inSet(set string, c byte) bool {
	items, negated := strings.CutPrefix(set[1:len(set)-1], "^")
	for items != "" {
		found, n := items[0] == c, 1
		if len(items) > 1 && items[0] == '%' {
			found, n = inClass(items[1], c), 2
		} else if len(items) > 2 && items[1] == '-' {
			found, n = items[0] <= c && c <= items[2], 3
		}
		if found {
			return !negated
		}
		items = items[n:]
	}
	return negated
}

func isDigit(c byte) bool  { return c-'0' < 10 }
func isLetter(c byte) bool { return (c|0x20)-'a' < 26 }

// inClass reports whether c matches a percent sign followed by the given byte. Upper case negates a class.
func inClass(class, c byte) bool {
	if !isLetter(class) {
		return class == c
	}
	var found bool
	switch class | 0x20 {
	case 'a':
		found = isLetter(c)
	case 'c':
		found = c < ' ' || c == 0x7f
	case 'd':
		found = isDigit(c)
	case 'l':
		found = c-'a' < 26
	case 'p':
		found = c > ' ' && c < 0x7f && !isLetter(c) && !isDigit(c)
	case 's':
		found = strings.IndexByte(whitespace, c) >= 0
	case 'u':
		found = c-'A' < 26
	case 'w':
		found = isLetter(c) || isDigit(c)
	case 'x':
		found = isDigit(c) || isLetter(c) && c|0x20 <= 'f'
	case 'z':
		found = c == 0
	default:
		return class == c
	}
	return found == (class >= 'a')
}
