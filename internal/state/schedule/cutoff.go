package schedule

import (
	"slices"

	"github.com/quirelog/quire/internal/state/keyindex"
)

// PlanCutoff returns the merges that drop the entries at or after one of the given places, within its range. Each rewrites one run.
// If a run cannot be searched, it also returns the error.
func (m Manifest) PlanCutoff(src Source, from []keyindex.Place) (merges []*Merge, err error) {
	isCutOff := func(p keyindex.Place) bool {
		return slices.ContainsFunc(from, func(f keyindex.Place) bool { return p.Range == f.Range && p.Offset >= f.Offset })
	}
	for _, r := range m.runs {
		for _, f := range from {
			it := seek(src, &r, byPlace, func(e *Entry) bool { return comparePlaces(e.Place, f) >= 0 })
			if it.valid() && isCutOff(it.entry().Place) {
				merges = append(merges, &Merge{sources: []Run{r}, trimmed: isCutOff})
				break
			}
			if it.err != nil {
				err = it.err
			}
		}
	}
	return merges, err
}
