package queue

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/schedule"
)

// Payload says where an open record is stored. If Page and Due are zero, only the log has it.
type Payload struct {
	Place keyindex.Place
	// Page is the result of Schedule.Copy, and Due that of State.Due.
	Page schedule.Ref
	Due  ident.Timestamp
	// Redriven is set for a former dead letter.
	Redriven bool
}

func (r *record) payload() Payload {
	p := Payload{Place: r.place}
	if r.hasKey() {
		p.Due, p.Redriven = r.due, IsRedriven(r.due)
	}
	if r.from != nil {
		p.Page, p.Redriven = r.from.ref, r.from.redriven
	}
	return p
}

// Payloads returns where the open records are stored, in the order in which they were read.
func (s *State) Payloads() (list []Payload) {
	for r := s.first; r != nil; r = r.next {
		list = append(list, r.payload())
	}
	return list
}

// StillHas reports whether an element of Payloads is current.
func (s *State) StillHas(p Payload) bool { return s.Has(p.Place) && s.records[p.Place].payload() == p }

// MovePayload notes that a payload has been copied to another page, if the record still needs it.
func (s *State) MovePayload(p Payload, to schedule.Ref) {
	if s.StillHas(p) {
		s.records[p.Place].from.ref = to
	}
	s.Schedule.changes++
}

// Erase is like Cancel, but also removes a dying record.
func (s *State) Erase(day ident.Timestamp, p keyindex.Place) bool {
	if s.IsDying(p) {
		s.Forget(p)
		return true
	}
	return s.Cancel(day, p)
}
