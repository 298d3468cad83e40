package queue

import (
	"strings"
	"unicode/utf8"
)

// MaxReason is the maximum length of the reason for a failed attempt, in bytes.
const MaxReason = 1024

// SanitizeReason converts text to valid UTF-8, truncating it with an ellipsis if it exceeds MaxReason.
func SanitizeReason(text string) string { return strings.ToValidUTF8(truncate(text, MaxReason), "?") }

// truncate returns text if it has at most limit bytes, and otherwise a copy of its start that ends with an ellipsis.
func truncate(text string, limit int) string {
	const more = "…"
	if len(text) <= limit {
		return text
	}
	end := limit - len(more)
	for end > 0 && !utf8.RuneStart(text[end]) && end > limit-2*utf8.UTFMax {
		end--
	}
	return text[:end] + more
}
