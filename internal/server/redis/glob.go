package redis

import "bytes"

// matches reports whether name matches a Redis glob pattern: * matches any sequence of bytes, ? any single
// byte, [a-c] and [^a] a set of bytes, and \ escapes the next byte. It runs in O(len(pattern) * len(name))
// time.
func matches(pattern, name []byte) bool {
	star, again := -1, 0
	p, n := 0, 0
	for n < len(name) {
		if p < len(pattern) && pattern[p] == '*' {
			star, again = p, n
			p++
			continue
		}
		if size, ok := matchByte(pattern[p:], name[n]); ok {
			p += size
			n++
			continue
		}
		if star < 0 {
			return false
		}
		again++
		p, n = star+1, again
	}
	return len(bytes.TrimLeft(pattern[p:], "*")) == 0
}

// matchByte reports whether b matches the first element of pattern, and returns the length of that element.
func matchByte(pattern []byte, b byte) (size int, ok bool) {
	if len(pattern) == 0 {
		return 0, false
	}
	switch pattern[0] {
	case '?':
		return 1, true
	case '[':
		return matchClass(pattern, b)
	case '\\':
		if len(pattern) > 1 {
			return 2, pattern[1] == b
		}
	}
	return 1, pattern[0] == b
}

// matchClass is matchByte for a bracketed set. An unterminated set extends to the end of the pattern.
func matchClass(pattern []byte, b byte) (size int, ok bool) {
	i := 1
	not := i < len(pattern) && pattern[i] == '^'
	if not {
		i++
	}
	for ; i < len(pattern) && pattern[i] != ']'; i++ {
		if pattern[i] == '\\' && i+1 < len(pattern) {
			i++
			ok = ok || pattern[i] == b
			continue
		}
		from, to := pattern[i], pattern[i]
		if i+2 < len(pattern) && pattern[i+1] == '-' {
			to = pattern[i+2]
			i += 2
		}
		ok = ok || min(from, to) <= b && b <= max(from, to)
	}
	return min(i+1, len(pattern)), ok != not
}

// literalPrefix returns the part of pattern before the first special character. Every match starts with it.
func literalPrefix(pattern []byte) []byte {
	if i := bytes.IndexAny(pattern, `*?[\`); i >= 0 {
		return pattern[:i]
	}
	return pattern
}
