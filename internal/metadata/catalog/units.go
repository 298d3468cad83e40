package catalog

import (
	"errors"
	"math/bits"
	"strconv"
	"strings"
	"time"
)

var sizeUnits = []struct {
	suffix string
	shift  uint
}{{"TiB", 40}, {"GiB", 30}, {"MiB", 20}, {"KiB", 10}}

var (
	errSize     = errors.New("a size must be a whole number, optionally followed by KiB, MiB, GiB or TiB")
	errDuration = errors.New("expected a duration like 500ms, 90s, 1h30m or 7d")
	errMillis   = errors.New("a duration must be a whole number of milliseconds")
)

// ParseSize parses a byte count with an optional suffix KiB, MiB, GiB or TiB.
func ParseSize(text string) (uint64, error) {
	digits, shift := text, uint(0)
	for _, u := range sizeUnits {
		if d, ok := strings.CutSuffix(text, u.suffix); ok {
			digits, shift = d, u.shift
			break
		}
	}
	n, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || uint(bits.LeadingZeros64(n)) < shift {
		return 0, errSize
	}
	return n << shift, nil
}

// FormatSize formats a byte count with the largest unit that divides it exactly. It is the inverse of
// ParseSize.
func FormatSize(n uint64) string {
	for _, u := range sizeUnits {
		if n != 0 && n%(1<<u.shift) == 0 {
			return strconv.FormatUint(n>>u.shift, 10) + u.suffix
		}
	}
	return strconv.FormatUint(n, 10)
}

// canonicalSize converts a size from the settings table to a plain byte count. It panics on invalid input.
func canonicalSize(text string) string {
	n, err := ParseSize(text)
	if err != nil {
		panic("catalog: invalid size " + text)
	}
	return strconv.FormatUint(n, 10)
}

// ParseDuration parses a duration in Go syntax, optionally preceded by whole days, as in 7d or 1d12h. The
// duration must not be negative and must be a whole number of milliseconds, the resolution at which it is
// stored.
func ParseDuration(text string) (time.Duration, error) {
	var days time.Duration
	rest := text
	if head, tail, ok := strings.Cut(text, "d"); ok {
		n, err := strconv.ParseUint(head, 10, 16)
		if err != nil {
			return 0, errDuration
		}
		days, rest = time.Duration(n)*day, tail
		if rest == "" {
			rest = "0"
		}
	}
	d, err := time.ParseDuration(rest)
	if err != nil || d < 0 || days+d < 0 || strings.ContainsAny(text, "+-") {
		return 0, errDuration
	}
	if d%time.Millisecond != 0 {
		return 0, errMillis
	}
	return days + d, nil
}

// FormatDuration returns the canonical text of d: a number of days if it is a whole number of days, and
// otherwise Go's format without trailing zero units.
func FormatDuration(d time.Duration) string {
	if d == 0 {
		return "0"
	}
	if d%day == 0 {
		return strconv.FormatInt(int64(d/day), 10) + "d"
	}
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
