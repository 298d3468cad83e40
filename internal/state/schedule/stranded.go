package schedule

import "github.com/quirelog/quire/internal/base/ident"

// One call to FindStranded returns up to maxStrandedEntries entries with about maxStrandedBytes of payloads, and begins no
// further key once it has looked at maxStrandedScan entries.
const (
	maxStrandedEntries = 1024
	maxStrandedBytes   = 4 << 20
	maxStrandedScan    = 1 << 14
)

// Stranded is the result of FindStranded.
type Stranded struct {
	// Entries holds the entries with their payloads, and Edit removes them.
	Entries []Entry
	Edit    Edit
	// If More is true, the search continues at the key Next once Edit has been applied.
	More bool
	Next uint64
}

// FindStranded returns blocked entries that are due after the given time, although the job that they waited for has left the
// schedule. It searches the keys in ascending order, beginning with from, and returns the entries of a key in order.
func (m Manifest) FindStranded(src Source, from uint64, after ident.Timestamp) (s Stranded, err error) {
	its := make([]*iterator, len(m.runs))
	for i := range its {
		its[i] = seek(src, &m.runs[i], byKey, func(e *Entry) bool { return e.Key >= from })
	}
	var items []Item
	scanned, size, headless := 0, 0, false
	failed := mergeRows(its, func(it *iterator) bool {
		e := it.entry()
		first := scanned == 0 || e.Key != s.Next
		if first {
			s.Next, headless = e.Key, e.Kind == Blocked
		}
		if s.More = first && scanned >= maxStrandedScan || len(items) == maxStrandedEntries || size >= maxStrandedBytes; s.More {
			return false
		}
		if scanned++; !headless || e.Kind != Blocked || e.Due <= after {
			return true
		}
		var item Item
		if item, err = it.run.read(src, e.Position); err == nil {
			item.Payload, err = ReadPayload(src, &item)
		}
		items, s.Entries, size = append(items, item), append(s.Entries, item.Entry), size+len(item.Payload)
		return err == nil
	})
	if failed != nil {
		err = failed.err
	}
	if err != nil {
		return Stranded{}, err
	}
	s.Edit, err = m.Remove(items...)
	return s, err
}
