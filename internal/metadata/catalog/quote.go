package catalog

import "strconv"

// maxQuoted limits how many bytes of user input an error message includes.
const maxQuoted = 64

// quote quotes user input for an error message, truncating it to maxQuoted bytes.
func quote(s string) string {
	if len(s) <= maxQuoted {
		return strconv.Quote(s)
	}
	return strconv.Quote(s[:maxQuoted]) + "…"
}
