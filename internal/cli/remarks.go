package cli

import (
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/jsonl"
)

// remarks are what a person should know of an input that is taken all the same. Each kind is told once,
// with the first record that shows it.
type remarks struct {
	told [remarkKinds]bool
	// text is the last one, until take.
	text string
	// binary: the records are no text, and not looked at.
	binary bool
	order  jsonl.DateOrder
}

type remarkKind uint8

const (
	notUTF8 remarkKind = iota
	carriageReturn
	emptyKey
	otherWidth
	noZone
	spaceInField
	remarkKinds
)

func (r *remarks) remark(kind remarkKind, format string, args ...any) {
	if r.told[kind] {
		return
	}
	r.told[kind] = true
	if r.text != "" {
		r.text += "; "
	}
	r.text += fmt.Sprintf(format, args...)
}

// take gives the remarks that there are, once.
func (r *remarks) take() string {
	text := r.text
	r.text = ""
	return text
}

// checkText remarks on a value that is no text.
func (r *remarks) checkText(line uint64, value []byte) {
	if !r.told[notUTF8] && !r.binary && !utf8.Valid(value) {
		r.remark(notUTF8, "line %d is not UTF-8, and is taken as it stands: --encoding says what it is, such as windows-1252", line)
	}
}

// when reads a time of an input; that of an empty text is none.
func (r *remarks) when(line uint64, text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	t, local, err := readTime(text, r.order)
	if err != nil {
		return t, fmt.Errorf("the time %q: %w", text, err)
	}
	if local {
		r.remark(noZone, "line %d: the time %q names no zone, and is taken as UTC", line, text)
	}
	return t, nil
}
