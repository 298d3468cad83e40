package kafka

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"
)

// maxElements limits the array elements and tagged fields of one request.
const maxElements = 32 << 10

// A shape is the layout of a request's body, without the meaning of its fields. It exists because a decoded element can be
// a hundred times as large as its encoding: counting the elements first shows how much memory decoding will take.
//
// In the text form, spaces separate the fields:
//
//	8      that many bytes of integers, booleans or UUIDs
//	s, b   a string, or bytes
//	[...]  an array of structures with these fields
//	(...)  an array of this primitive
//
// A field that ends in @3 exists from version 3 on, and one that ends in @1-4 in versions 1 to 4.
type shape []field

type field struct {
	kind        byte // 's', 'b', '[', '(', or 0 for a fixed size
	size        int
	elements    shape
	first, last int16
}

// parseShape panics if the text is malformed.
func parseShape(text string) shape {
	s, rest := parseFields(text)
	if rest != "" {
		panic(fmt.Sprintf("unbalanced shape %q", text))
	}
	return s
}

// parseFields parses fields up to the end of the text or of the enclosing array.
func parseFields(text string) (s shape, rest string) {
	for {
		if text = strings.TrimLeft(text, " "); text == "" || text[0] == ']' || text[0] == ')' {
			return s, text
		}
		f := field{kind: text[0], last: math.MaxInt16}
		switch f.kind {
		case '[', '(':
			f.elements, text = parseFields(text[1:])
			text = text[1:]
		case 's', 'b':
			text = text[1:]
		default:
			f.kind, f.size = 0, int(cutNumber(&text))
		}
		var found bool
		if text, found = strings.CutPrefix(text, "@"); found {
			f.first = cutNumber(&text)
		}
		if text, found = strings.CutPrefix(text, "-"); found {
			f.last = cutNumber(&text)
		}
		s = append(s, f)
	}
}

func cutNumber(text *string) int16 {
	rest := strings.TrimLeft(*text, "0123456789")
	n, err := strconv.ParseInt(strings.TrimSuffix(*text, rest), 10, 16)
	if err != nil {
		panic(fmt.Sprintf("no number in shape at %q", *text))
	}
	*text = rest
	return int16(n)
}

// countElements returns the number of array elements and tagged fields in a body. It fails if the body ends early or
// has more than maxElements.
func (s shape) countElements(body []byte, version int16, flexible bool) (int, error) {
	w := shapeWalker{in: kbin.Reader{Src: body}, version: version, flexible: flexible}
	w.structure(s)
	switch {
	case w.elements > maxElements:
		return 0, errTooManyElements
	case !w.in.Ok():
		return 0, errTruncated
	}
	return w.elements, nil
}

type shapeWalker struct {
	in       kbin.Reader
	version  int16
	flexible bool
	elements int
}

func (w *shapeWalker) ok() bool { return w.in.Ok() && w.elements <= maxElements }

func (w *shapeWalker) structure(s shape) {
	if w.fields(s); !w.flexible {
		return
	}
	for tags := w.in.Uvarint(); tags > 0 && w.ok(); tags-- {
		w.elements++
		w.in.Uvarint()
		w.in.Span(int(w.in.Uvarint()))
	}
}

func (w *shapeWalker) fields(s shape) {
	for i := range s {
		switch f := &s[i]; {
		case w.version < f.first || w.version > f.last:
		case f.kind == 0:
			w.in.Span(f.size)
		case f.kind == 's' || f.kind == 'b':
			w.in.Span(w.length(f.kind))
		default:
			w.array(f)
		}
	}
}

func (w *shapeWalker) array(f *field) {
	for n := w.length(f.kind); n > 0 && w.ok(); n-- {
		if w.elements++; f.kind == '[' {
			w.structure(f.elements)
		} else {
			w.fields(f.elements)
		}
	}
}

// length reads the length of a field, which is 0 for null.
func (w *shapeWalker) length(kind byte) int {
	switch {
	case w.flexible:
		return max(int(w.in.Uvarint())-1, 0)
	case kind == 's':
		return max(int(w.in.Int16()), 0)
	}
	return max(int(w.in.Int32()), 0)
}
