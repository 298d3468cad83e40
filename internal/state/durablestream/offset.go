package durablestream

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Offset is a read position in a stream, given as the version of the last record read. The zero Offset is the
// start of the stream. The text form sorts in record order.
type Offset keyindex.Version

const (
	// digits is the width of each of the two numbers in an Offset's text form.
	digits = 16
	// An epoch of at least wideEpoch, which only a long line of restores reaches, is written with widePrefix and
	// wideDigits. The prefix sorts after all digits.
	wideEpoch  = 1e16
	widePrefix = "x"
	wideDigits = 20
)

const (
	// MaxNumber is the exclusive upper limit of the record offsets that fit into an Offset's text form.
	MaxNumber = 1e16
	// MaxEpoch is the exclusive upper limit of an Offset's epoch. A fork can add to it without overflow.
	MaxEpoch = 1 << 63
)

func (o Offset) String() string {
	if o.Epoch >= wideEpoch {
		return fmt.Sprintf("%s%0*d_%0*d", widePrefix, wideDigits, o.Epoch, digits, o.Offset)
	}
	return fmt.Sprintf("%0*d_%0*d", digits, o.Epoch, digits, o.Offset)
}

// ParseOffset parses the output of String. It rejects every other spelling.
func ParseOffset(s string) (o Offset, ok bool) {
	first, second, _ := strings.Cut(strings.TrimPrefix(s, widePrefix), "_")
	epoch, err := strconv.ParseUint(first, 10, 64)
	if err != nil || len(second) != digits {
		return o, false
	}
	offset, err := strconv.ParseUint(second, 10, 64)
	o = Offset{Epoch: ident.Epoch(epoch), Offset: ident.Offset(offset)}
	return o, err == nil && o.String() == s
}

// Compare returns -1, 0 or +1 if o is before, equal to or after p.
func (o Offset) Compare(p Offset) int {
	return cmp.Or(cmp.Compare(o.Epoch, p.Epoch), cmp.Compare(o.Offset, p.Offset))
}

// MarshalText implements encoding.TextMarshaler.
func (o Offset) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (o *Offset) UnmarshalText(text []byte) error {
	read, ok := ParseOffset(string(text))
	if !ok {
		return fmt.Errorf("invalid stream offset %q", text)
	}
	*o = read
	return nil
}
