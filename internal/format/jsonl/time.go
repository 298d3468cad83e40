package jsonl

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

var errTime = errors.New("expected a time like 2026-12-24T07:00:00Z or 2026-12-24 07:00, or seconds or milliseconds since 1970")

// ErrDateOrder is returned for a date such as 01/02/2026 when the order of day and month is not known.
var ErrDateOrder = errors.New("the order of day and month is ambiguous; write the year first, as in 2026-12-24")

// DateOrder is the order of day and month in a date that ends with the year. The zero value is unknown.
type DateOrder string

const (
	// DayFirst reads 01/02/2026 as 1 February.
	DayFirst DateOrder = "dmy"
	// MonthFirst reads 01/02/2026 as January 2.
	MonthFirst DateOrder = "mdy"
)

// ParseTime parses a time in any format that the command line and the HTTP server accept: RFC 3339, also
// without seconds, with a space for the T or with an offset such as +0100; a date alone; or a Unix
// timestamp. A time without a zone is in UTC.
func ParseTime(text string) (time.Time, error) {
	t, _, err := ParseTimeWithOrder(text, "")
	return t, err
}

// ParseTimeWithOrder is like [ParseTime], but also accepts dates that end with the year if order is known.
// It reports whether UTC was assumed because the text has no zone.
func ParseTimeWithOrder(text string, order DateOrder) (t time.Time, assumedUTC bool, err error) {
	text = strings.TrimSpace(text)
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return t, false, nil
	}
	if t, ok := sinceEpoch(text); ok {
		return t, false, nil
	}
	date, clock := strings.ToUpper(text), "00:00"
	if at := strings.IndexAny(date, " T"); at >= 0 {
		date, clock = date[:at], date[at+1:]
	}
	if date, err = yearFirst(date, order); err != nil {
		return time.Time{}, false, err
	}
	for _, zone := range []string{" UTC", " GMT"} {
		if bare, ok := strings.CutSuffix(clock, zone); ok {
			clock = bare + "Z"
		}
	}
	if spaceBetweenDigits(clock) {
		// Reject a space between digits, as in "10:00:00.5 0100", which results when URL decoding turns a plus
		// sign into a space. Removing the space would make the zone offset part of the fractional seconds.
		return time.Time{}, false, errTime
	}
	text = date + "T" + strings.ReplaceAll(clock, " ", "")
	for _, layout := range []string{"15:04:05", "15:04", "3:04:05PM", "3:04PM"} {
		for _, zone := range []string{"", "Z07:00", "Z0700", "Z07"} {
			if t, err = time.Parse("2006-1-2T"+layout+zone, text); err == nil {
				return t, zone == "", nil
			}
		}
	}
	return time.Time{}, false, errTime
}

func spaceBetweenDigits(text string) bool {
	isDigit := func(c byte) bool { return '0' <= c && c <= '9' }
	words := strings.Fields(text)
	for i := 1; i < len(words); i++ {
		if isDigit(words[i-1][len(words[i-1])-1]) && isDigit(words[i][0]) {
			return true
		}
	}
	return false
}

// yearFirst rewrites a date as year-month-day.
func yearFirst(date string, order DateOrder) (string, error) {
	parts := strings.FieldsFunc(date, func(r rune) bool { return r == '.' || r == '/' || r == '-' })
	switch {
	case len(parts) == 3 && len(parts[0]) == 4:
		return strings.Join(parts, "-"), nil
	case len(parts) != 3 || len(parts[2]) != 4:
		return "", errTime
	case order == DayFirst:
		return parts[2] + "-" + parts[1] + "-" + parts[0], nil
	case order == MonthFirst:
		return parts[2] + "-" + parts[0] + "-" + parts[1], nil
	}
	return "", ErrDateOrder
}

// sinceEpoch parses a Unix timestamp in seconds, milliseconds, microseconds or nanoseconds. It infers the unit
// from the number of digits, which works for the years 2001 to 2286, and rejects other lengths as ambiguous.
func sinceEpoch(text string) (time.Time, bool) {
	whole, fraction, _ := strings.Cut(text, ".")
	n, err := strconv.ParseInt(whole, 10, 64)
	if err != nil || n < 0 || whole[0] == '+' {
		return time.Time{}, false
	}
	switch len(whole) {
	case 10:
		part, err := strconv.ParseUint((fraction + "000000000")[:9], 10, 64)
		return time.Unix(n, int64(part)), err == nil
	case 13:
		return time.UnixMilli(n), true
	case 16:
		return time.UnixMicro(n), true
	case 19:
		return time.Unix(0, n), true
	}
	return time.Time{}, false
}
