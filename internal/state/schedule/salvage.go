package schedule

import "slices"

const (
	// maxSalvageEntries and maxSalvageBytes limit the memory of one call to Salvage.
	maxSalvageEntries = 1 << 15
	maxSalvageBytes   = 4 << 20
)

// Salvaged is the result of Salvage.
type Salvaged struct {
	// Edit removes the first entries of the damaged run.
	Edit Edit
	// Entries holds those of them that could be recovered. If there are any, the caller must call Write before it applies Edit.
	Entries []Entry
	// Lost counts the others.
	Lost uint64
}

// Write stores the entries as a new run, and makes Edit add that run.
func (s *Salvaged) Write(sink Sink, id RunID) error {
	run, err := Write(sink, id, s.Entries)
	if err == nil {
		s.Edit.runs = append(s.Edit.runs, run)
	}
	return err
}

// Salvage takes the next step towards a schedule that no longer needs a page that is lost for good. The caller repeats it
// while Needs returns true for that page. isLost tells the errors for such pages from transient ones, which Salvage returns.
//
// The entries of readable pages are recovered whole, so writing them again also replaces a damaged index. Those of a lost page
// come from the index by place, and have no payload, no marks and at most one attempt. Only if both are lost is an entry lost.
func (m Manifest) Salvage(src Source, damaged PageID, isLost func(error) bool) (Salvaged, error) {
	i := slices.IndexFunc(m.runs, func(r Run) bool { return r.needs(damaged) })
	if i < 0 {
		return Salvaged{}, nil
	}
	s := salvager{src: src, isLost: isLost, Salvaged: Salvaged{Edit: m.edit()}}
	r := &s.Edit.runs[i]
	before := r.from
	err := s.copyReadable(r)
	if err == nil && r.from == before {
		err = s.recoverFromIndex(r)
	}
	if err != nil {
		return Salvaged{}, err
	}
	r.err, r.retryAt = nil, 0
	return s.Salvaged, nil
}

// salvager is the state of one call to Salvage.
type salvager struct {
	Salvaged
	src    Source
	isLost func(error) bool
}

// page returns nil for a page that is lost.
func (s *salvager) page(id PageID) (*Page, error) {
	p, err := s.src.Page(id)
	if err != nil && s.isLost(err) {
		return nil, nil
	}
	return p, err
}

// copyReadable moves the cursor of r past the entries of readable pages. It stops at the first page that is lost.
func (s *salvager) copyReadable(r *Run) (err error) {
	c := cursor{Run: *r}
	for size := 0; c.from != c.to && size < maxSalvageBytes && len(s.Entries) < maxSalvageEntries; c.advance() {
		if c.loaded == nil {
			p, err := s.page(c.pageID(byDue, c.page))
			if err != nil {
				return err
			}
			if p == nil || !c.enter(p) {
				break
			}
		}
		item := Item{c.loaded.rows[c.row], Ref{c.id, c.page}}
		if !c.has(&item.Entry) {
			continue
		}
		if item.Payload, err = ReadPayload(s.src, &item); err != nil && !s.isLost(err) {
			return err
		}
		s.Entries, size = append(s.Entries, item.Entry), size+len(item.Payload)
	}
	*r = c.Run
	return nil
}

// recoverFromIndex moves the cursor of r, which is in a lost page, towards the next readable one.
func (s *salvager) recoverFromIndex(r *Run) error {
	gap, rest := *r, Run{}
	for number := r.page + 1; number < r.pages[byDue] && rest.id == 0; number++ {
		p, err := s.page(r.pageID(byDue, number))
		if err != nil {
			return err
		}
		if p != nil {
			gap, rest = r.splitAt(number, p)
		}
	}
	found, err := s.firstInIndex(gap, maxSalvageEntries+1)
	if err != nil {
		return err
	}
	if len(found) > maxSalvageEntries {
		rest = *r
		rest.skip(found[:maxSalvageEntries], found[maxSalvageEntries].Position)
		found = found[:maxSalvageEntries]
	} else {
		gap.skip(found, gap.end)
		s.Lost = gap.share.estimate(gap.left()).Total()
	}
	for _, e := range found {
		if e.Kind == Retrying {
			e.Attempts = 1
		}
		if r.has(&e) {
			s.Entries = append(s.Entries, e)
		}
	}
	*r = rest
	return nil
}

// firstInIndex returns the earliest entries of r, up to limit, that the readable pages of its index by place list. It includes
// those of other shards.
func (s *salvager) firstInIndex(r Run, limit int) (found []Entry, _ error) {
	r.share = Share{}
	keepFirst := func() {
		slices.SortFunc(found, func(a, b Entry) int { return a.Compare(b.Position) })
		found = found[:min(len(found), limit)]
	}
	for number := range r.pages[byPlace] {
		p, err := s.page(r.pageID(byPlace, number))
		if err != nil {
			return nil, err
		}
		for i := 0; p != nil && i < len(p.rows); i++ {
			if r.has(&p.rows[i]) {
				found = append(found, p.rows[i])
			}
		}
		if len(found) >= 2*limit {
			keepFirst()
		}
	}
	keepFirst()
	return found, nil
}

// skip moves the cursor to a position without reading a page, given the entries that it passes, apart from removed ones.
func (r *Run) skip(passed []Entry, to Position) {
	for i := range passed {
		r.from[passed[i].Kind]++
	}
	r.next, r.from = to, r.from.plus(r.passRemovals(to))
}
