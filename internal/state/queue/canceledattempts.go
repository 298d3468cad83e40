package queue

import (
	"encoding/binary"
	"math"

	"github.com/quirelog/quire/internal/base/deltalist"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// canceledAttempts is the number of attempts that a job had when it was canceled.
type canceledAttempts struct {
	place keyindex.Place
	n     uint32
}

func (a canceledAttempts) Compare(other canceledAttempts) int {
	return comparePlaces(a.place, other.place)
}

func (a canceledAttempts) AppendAfter(b []byte, prev canceledAttempts) []byte {
	return binary.AppendUvarint(appendPlaceAfter(b, a.place, prev.place), uint64(a.n))
}

// RememberAttempts adds the job's attempts to a remembered cancellation. It needs feature level 10.
func (o *Overrides) RememberAttempts(p keyindex.Place, n uint32) {
	if n > 0 && o.WasCanceled(p) {
		o.attempts = o.attempts.With(canceledAttempts{p, n})
	}
}

// Attempts returns the remembered attempts of a canceled job, or 0.
func (o *Overrides) Attempts(p keyindex.Place) uint32 {
	a, _ := o.attempts.Find(canceledAttempts{place: p})
	return a.n
}

func appendCanceledAttempts(b []byte, s *State, _ moment) []byte {
	return s.Overrides.attempts.Append(b, canceledAttempts{})
}

func loadCanceledAttempts(in *varint.Scanner, s *State, _ moment) {
	var list []canceledAttempts
	var prev keyindex.Place
	for len(in.Rest) > 0 && !in.Bad {
		p, n := readPlaceAfter(in, prev), in.Uvarint()
		ascending := len(list) == 0 || comparePlaces(prev, p) < 0
		in.Bad = in.Bad || !ascending || n == 0 || n > math.MaxUint32 || !s.Overrides.WasCanceled(p)
		list, prev = append(list, canceledAttempts{p, uint32(n)}), p
	}
	s.Overrides.attempts = deltalist.Of(list)
}
