package demo

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Step is the result of one step of the demo.
type Step struct {
	// Name is a machine-readable identifier, and Title is the heading.
	Name  string
	Title string
	// Lines is the human-readable result.
	Lines []string
	// Facts is the machine-readable result. The keys are stable.
	Facts map[string]any
}

// addLine appends a formatted line to Lines.
func (s *Step) addLine(format string, args ...any) {
	s.Lines = append(s.Lines, fmt.Sprintf(format, args...))
}

// Text formats the title and the lines for display.
func (s Step) Text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n", s.Title)
	for _, line := range s.Lines {
		fmt.Fprintf(&b, "    %s\n", line)
	}
	return b.String()
}

// count formats n with thousands separators.
func count(n int) string {
	digits := strconv.Itoa(n)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// formatDuration formats d with about three significant digits.
func formatDuration(d time.Duration) string {
	switch {
	case d >= time.Second:
		return fmt.Sprintf("%.2f s", d.Seconds())
	case d >= 100*time.Millisecond:
		return fmt.Sprintf("%.0f ms", d.Seconds()*1e3)
	case d >= 10*time.Millisecond:
		return fmt.Sprintf("%.1f ms", d.Seconds()*1e3)
	default:
		return fmt.Sprintf("%.2f ms", d.Seconds()*1e3)
	}
}

// rate formats the rate per second of n events in d.
func rate(n int, d time.Duration) string {
	per := float64(n) / max(d.Seconds(), 1e-6)
	if per > 10_000 {
		per = float64(int(per/1000) * 1000)
	}
	return count(int(per)) + " per second"
}

// size formats a byte count in MiB.
func size(n int) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

// quantile returns the q-quantile of values, which it sorts in place.
func quantile(values []time.Duration, q float64) time.Duration {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[min(int(q*float64(len(values))), len(values)-1)]
}

func micros(d time.Duration) int64 { return d.Microseconds() }
