package cli

import (
	"fmt"
	"time"

	"github.com/vbauerster/mpb/v8/decor"
)

// This file formats output for people. Scripts may parse the columns, numbers and phrases that a pipe has received
// from a released version, so the methods of app change those only for a terminal.

// integer is a count or a size.
type integer interface {
	~int | ~int64 | ~uint32 | ~uint64
}

// plural formats a count with a noun that has a regular plural.
func plural[N integer](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// pluralIs is like plural, followed by "is" or "are".
func pluralIs[N integer](n N, noun string) string {
	if n == 1 {
		return plural(n, noun) + " is"
	}
	return plural(n, noun) + " are"
}

// sizeText formats a byte count with a binary unit.
func sizeText(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	return fmt.Sprintf("% .1f", decor.SizeB1024(n))
}

// either returns the first text if stdout is a terminal, and otherwise the second.
func (a *app) either(onTerminal, piped string) string {
	if a.terminal {
		return onTerminal
	}
	return piped
}

// size formats a byte count in a sentence, for stdout.
func (a *app) size(n uint64) string { return a.either(sizeText(int64(n)), number(n)+" bytes") }

// sizeCell formats a byte count in a table, or after another one in a sentence.
func (a *app) sizeCell(n uint64) string { return a.either(sizeText(int64(n)), number(n)) }

// moment formats a time for stdout. A terminal gets no fractions of a second.
func (a *app) moment(t time.Time) string {
	return a.either(t.UTC().Format(time.RFC3339), jsonTime(t))
}

// note prints a remark to stderr if a person reads the output. Use it where a command would otherwise print nothing.
func (a *app) note(format string, args ...any) {
	if a.terminal && !a.json {
		fmt.Fprintln(a.stderr, printable(fmt.Sprintf(format, args...)))
	}
}
