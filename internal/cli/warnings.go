package cli

import (
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/format/jsonl"
)

// inputWarnings collects warnings about input that is suspicious but accepted. Each kind is reported once, with
// the first record that triggers it.
type inputWarnings struct {
	reported [numWarningKinds]bool
	// text holds the pending warnings until drain is called.
	text string
	// binary disables the checks that apply only to text.
	binary bool
	order  jsonl.DateOrder
}

type warningKind uint8

const (
	notUTF8 warningKind = iota
	carriageReturn
	emptyKey
	fieldCountMismatch
	noZone
	spaceInField
	numWarningKinds
)

func (r *inputWarnings) warn(kind warningKind, format string, args ...any) {
	if r.reported[kind] {
		return
	}
	r.reported[kind] = true
	if r.text != "" {
		r.text += "; "
	}
	r.text += fmt.Sprintf(format, args...)
}

// drain returns the pending warnings and clears them.
func (r *inputWarnings) drain() string {
	text := r.text
	r.text = ""
	return text
}

// checkText warns if value is not valid UTF-8.
func (r *inputWarnings) checkText(line uint64, value []byte) {
	if !r.reported[notUTF8] && !r.binary && !utf8.Valid(value) {
		r.warn(notUTF8,
			"line %d is not valid UTF-8 and is stored unchanged; set --encoding, such as windows-1252, to convert it", line)
	}
}

// parseTime parses a timestamp from the input and warns if it has no time zone. Empty text yields the zero
// time.
func (r *inputWarnings) parseTime(line uint64, text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	t, local, err := readTime(text, r.order)
	if err != nil {
		return t, fmt.Errorf("invalid time %q: %w", text, err)
	}
	if local {
		r.warn(noZone, "line %d: the time %q has no time zone, assuming UTC", line, text)
	}
	return t, nil
}
