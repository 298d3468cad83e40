package durablestream

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// Fork describes the data that a stream inherits from its source. No data is copied: the fork reads the
// source's records, which remain in the log even if the source is deleted.
type Fork struct {
	// Parts are the spans inherited from other streams, in stream order.
	Parts []Part `json:"parts,omitempty"`
	// Shift is added to the epoch in the client-visible offsets of the fork's own records, so that they sort
	// after all inherited records.
	Shift ident.Epoch `json:"shift,omitempty"`
	// Origin is the log position of the source's first record. It distinguishes the source from other streams
	// that have had the same name.
	Origin Offset `json:"origin,omitzero"`
}

// MaxParts is the maximum number of streams from which a fork can inherit data.
const MaxParts = 64

// Part is a span of records that belong to the stream called Name. It starts at the log position Begin and ends
// at the client-visible offset End, inclusive.
type Part struct {
	Name  string      `json:"name"`
	Begin Offset      `json:"begin"`
	End   Offset      `json:"end"`
	Shift ident.Epoch `json:"shift,omitempty"`
}

// Offset converts a record's version to the offset that clients see.
func (p *Part) Offset(version Offset) Offset {
	version.Epoch += p.Shift
	return version
}

// After converts the client-visible offset o to the log position from which to continue reading this span of
// the stream.
func (p *Part) After(o Offset) Offset {
	if o.Compare(p.Offset(p.Begin)) < 0 {
		return p.Begin
	}
	return Offset{Epoch: o.Epoch - p.Shift, Offset: o.Offset + 1}
}

func (s *Stream) shifted(version Offset) Offset { return (&Part{Shift: s.Shift}).Offset(version) }

// After returns the spans of records, both inherited and the stream's own, that end after the offset o.
func (s *Stream) After(o Offset) []Part {
	all := append(slices.Clone(s.Parts), Part{Name: s.Name, Begin: s.begin(), End: s.End(), Shift: s.Shift})
	return slices.DeleteFunc(all, func(p Part) bool { return p.End.Compare(o) <= 0 })
}

// until returns the spans of records, both inherited and the stream's own, that hold its data up to and
// including the offset o.
func (s *Stream) until(o Offset) (parts []Part) {
	end := Offset{}
	for _, p := range s.After(Offset{}) {
		if p.End.Compare(end) <= 0 || end.Compare(o) >= 0 {
			continue // a fork without data of its own ends where its inherited data ends
		}
		if p.End.Compare(o) > 0 {
			p.End = o
		}
		parts, end = append(parts, p), p.End
	}
	return parts
}

// Fork returns the state of a new stream that inherits the source's data up to the given offset. The data
// argument is the number of records that the fork itself starts with. The content type and expiry default to
// the source's. The exists result is true if the stream already exists with the same configuration.
func (s *Stream) Fork(source *Stream, at Offset, c Config, data int, now time.Time) (next State, exists bool, err error) {
	if next, exists, err = s.Create(c, data, now); exists || err != nil {
		return next, exists, err
	}
	asked := c
	next.Asked = &asked
	if c.ContentType == "" {
		next.ContentType = source.ContentType
	}
	if !sameType(next.ContentType, source.ContentType) {
		return next, false, &Rejection{Reason: TypeMismatch}
	}
	if c.TTL == 0 && c.ExpiresAt == "" {
		next.TTL, next.ExpiresAt = source.TTL, source.ExpiresAt
	}
	next.renewExpiry(now)
	next.Fork = Fork{Parts: source.until(at), Shift: at.Epoch + 1, Origin: source.begin()}
	if len(next.Parts) > MaxParts {
		return next, false, &Rejection{Reason: TooManyParts}
	}
	if data == 0 {
		next.Tail = at
	}
	return next, false, nil
}

// IsForkOf reports whether s was forked from source itself, and not from another stream that had the same name.
func (s *Stream) IsForkOf(source *Stream) bool {
	return s.Asked != nil && s.Asked.From == source.Name && s.Origin == source.begin()
}
