package cli

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// errOrder is the error for a date whose day and month order is ambiguous. It extends jsonl.ErrDateOrder with
// the flag that sets the order.
var errOrder = errors.New("day and month are ambiguous: set --date-order to dmy or mdy")

// readTime is jsonl.ParseTimeWithOrder with errors that name the flags of the command line.
func readTime(text string, order jsonl.DateOrder) (t time.Time, local bool, err error) {
	t, local, err = jsonl.ParseTimeWithOrder(text, order)
	if errors.Is(err, jsonl.ErrDateOrder) {
		err = errOrder
	}
	return t, local, err
}

// positionHelp lists the accepted forms of a position in a topic, for help texts and hints.
const positionHelp = "start, end, a time such as 2026-12-24T07:00Z, a date (UTC), an age (90m, 7d), or a cursor"

// parsePosition parses the position at which to start reading. See positionHelp for the accepted forms.
func (a *app) parsePosition(text string) (client.From, error) {
	text = strings.TrimSpace(text)
	switch strings.ToLower(text) {
	case "start":
		return client.FromStart(), nil
	case "end":
		return client.FromEnd(), nil
	}
	// Every cursor starts with "c" and is too long to be a mistyped keyword.
	if strings.HasPrefix(text, "c") && len(text) > 24 {
		return client.FromCursor(text), nil
	}
	if ago, err := catalog.ParseDuration(text); err == nil && text != "0" {
		return client.FromTime(time.Now().Add(-ago)), nil
	}
	t, local, err := readTime(text, "")
	if err != nil {
		return client.From{}, withHint(status.New(status.CursorInvalid, "%q is neither a cursor nor a time", text),
			"use the cursor exactly as it was printed, or "+positionHelp)
	}
	if _, offset := t.Local().Zone(); local && offset != 0 && len(text) > len(time.DateOnly) {
		fmt.Fprintf(a.stderr, "quire: %s has no time zone, assuming UTC\n", text)
	}
	return client.FromTime(t), nil
}
