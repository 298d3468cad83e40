package queue

import (
	"strings"
	"unicode/utf8"
)

// MaxReason is the maximum length of a dead-letter reason in bytes.
const MaxReason = 1024

// SanitizeReason converts text to valid UTF-8, truncating it with an ellipsis if it exceeds MaxReason.
func SanitizeReason(text string) string {
	const more = "…"
	if len(text) > MaxReason {
		end := MaxReason - len(more)
		for end > 0 && !utf8.RuneStart(text[end]) && end > MaxReason-2*utf8.UTFMax {
			end--
		}
		text = text[:end] + more
	}
	return strings.ToValidUTF8(text, "?")
}
