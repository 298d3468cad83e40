package lua

import (
	"strconv"
	"strings"
)

// This file adapts a script to gopher-lua's scanner, which differs from that of Lua 5.1.

// gotoAlias replaces the name goto, which the scanner takes for a keyword.
const gotoAlias = "goto_4be1f07c2d9a"

// spelling returns the original text of a name or a message.
func spelling(text string) string { return strings.ReplaceAll(text, gotoAlias, "goto") }

// normalize returns a script with the same meaning and line numbers that the scanner reads as Lua 5.1 does. It panics
// with a syntaxError at a mistake that the scanner would accept.
func normalize(source string) string {
	var out strings.Builder
	fail := func(message, near string) {
		panic(syntaxError{1 + strings.Count(out.String(), "\n"), message + " near '" + near[:min(len(near), 80)] + "'"})
	}
	for rest := source; rest != ""; {
		text := rest[:tokenLength(rest)]
		rest = rest[len(text):]
		switch c := text[0]; {
		case text == "goto":
			text = gotoAlias
		case c == '\f' || c == '\v':
			text = " "
		case strings.HasPrefix(text, "--[=") && !strings.HasPrefix(strings.TrimLeft(text[3:], "="), "["):
			text = "--" // not a long comment
		case c == '"' || c == '\'':
			if e := oversizedEscape(text); e != "" {
				fail("escape sequence too large", e)
			}
		case isDigit(c) && strings.ContainsAny(text, "pP"): // a hexadecimal number with an exponent
			n, ok := parseNumber(text)
			if !ok {
				fail("malformed number", text)
			}
			text = strings.Replace(strconv.FormatFloat(n, 'e', -1, 64), "+Inf", "1e999", 1)
		}
		out.WriteString(text)
	}
	return out.String()
}

// tokenLength returns the length of the comment, string, number or name at the start of s, and otherwise 1.
func tokenLength(s string) int {
	body, comment := strings.CutPrefix(s, "--")
	if rest, ok := strings.CutPrefix(body, "["); ok {
		if after := strings.TrimLeft(rest, "="); strings.HasPrefix(after, "[") {
			_, after, _ = strings.Cut(after, "]"+rest[:len(rest)-len(after)]+"]")
			return len(s) - len(after)
		}
	}
	n := 1
	switch c := s[0]; {
	case comment:
		for n < len(s) && s[n] != '\n' && s[n] != '\r' {
			n++
		}
	case c == '"' || c == '\'':
		for ; n < len(s) && s[n] != c; n++ {
			if s[n] == '\\' {
				n++
			}
		}
		n = min(n+1, len(s))
	case isWordByte(c):
		for n < len(s) && isWordByte(s[n]) {
			n++
		}
	}
	return n
}

func isWordByte(c byte) bool { return isDigit(c) || c == '_' || (c|0x20)-'a' < 26 }

// oversizedEscape returns the first decimal escape of a quoted string that exceeds a byte, or "".
func oversizedEscape(quoted string) string {
	for i := 0; i+3 < len(quoted); i++ {
		if quoted[i] != '\\' {
			continue
		}
		if n, _ := strconv.ParseUint(quoted[i+1:i+4], 10, 16); n > 255 {
			return quoted[i : i+4]
		}
		i++
	}
	return ""
}
