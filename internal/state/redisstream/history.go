package redisstream

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// History summarizes the records from which a Stream was built. The zero value is the history of no records.
type History struct {
	// Version is the version of the newest record.
	Version keyindex.Version
	// Base is the version of the newest known record at which a replay can start and still produce the stream's
	// exact state. That record either deletes the stream or starts a complete copy of its state in the log.
	// Base is zero if there is none.
	Base keyindex.Version
	// Waiting is set if the stream's newest record asks all other writers to hold back. A writer appends such a
	// record when its conditional appends keep losing to other writers; see Turn.
	Waiting bool

	// previous is the version of the record before the newest.
	previous keyindex.Version
	// baseEnd is the version of the last record of the most recent complete rewrite of the stream's state.
	baseEnd keyindex.Version
	// bytes estimates the total size of the records that a replay must read to rebuild the stream.
	bytes int64
	// open tracks a copy of the stream's state that is being written to the log: its begin event has been
	// replayed, but its end event has not. It is nil if there is none. If several overlap, it tracks the
	// newest.
	open *openRewrite
	// NeedsRewrite measures the stream only occasionally, because that is expensive. It does so again when the
	// history reaches nextCheck bytes, or when the stream shrinks to half of checkedLen, its entry count at the
	// last measurement.
	nextCheck  int64
	checkedLen int
}

type openRewrite struct {
	token       string
	start       keyindex.Version
	bytesBefore int64
}

// Add records the next event of the stream.
func (h *History) Add(e *Event, at keyindex.Version) {
	h.previous, h.Version, h.Waiting = h.Version, at, e.Name == turn
	a := arguments{list: e.Args}
	switch e.Name {
	case drop:
		*h = History{Version: at, Base: at}
	case snapshot:
		a.list = a.list[min(3, len(a.list)):]
		*h = History{Version: at, Base: at, baseEnd: keyindex.Version{Epoch: at.Epoch, Offset: at.Offset + ident.Offset(a.int())}}
	case beginRewrite:
		// A copy of the stream's state begins with its metadata, which is in the record before this event. A
		// replay must start there.
		h.open = &openRewrite{a.text(), h.previous, h.bytes}
	case endRewrite:
		if h.open != nil && h.open.token == a.text() {
			*h = History{Version: at, Base: h.open.start, baseEnd: at, bytes: h.bytes - h.open.bytesBefore}
		}
	}
	h.bytes += int64(e.Size())
}

// BaseAfter returns the version of the newest record from which the stream can be replayed once the given
// events are appended, or zero if none is known. The writer stores it in the BaseHeader of the batch's last
// record.
func (h *History) BaseAfter(events []Event) keyindex.Version {
	for i := range events {
		if e := &events[i]; e.Name == endRewrite && h.open != nil && h.open.token == string(e.Args[0]) {
			return h.open.start
		}
	}
	return h.Base
}

// These constants determine when a stream's current state is written to the log again, so that its older
// records need not be replayed. That happens when those records exceed minHistoryBytes plus historyFactor times
// the size of the current state. With a factor of 4, rewrites add at most one third to the bytes that clients
// write.
const (
	minHistoryBytes = 2 << 20
	historyFactor   = 4
)

// NeedsRewrite reports whether replaying the stream's records would read much more data than its current state
// holds. It takes amortized constant time. After returning true, it does not do so again until the history has
// grown.
func (h *History) NeedsRewrite(s *Stream) bool {
	if h.bytes < minHistoryBytes || h.bytes < h.nextCheck && 2*s.Len() >= h.checkedLen {
		return false
	}
	limit := minHistoryBytes + historyFactor*s.liveBytes()
	h.nextCheck, h.checkedLen = max(limit, h.bytes+h.bytes/16), s.Len()
	return h.bytes >= limit
}

// liveBytes estimates how many bytes it would take to write the stream's current state to the log.
func (s *Stream) liveBytes() (n int64) {
	s.Each(ID{}, MaxID, func(_ ID, e *Entry) bool {
		n += recordOverhead + int64(len(e.Fields)) + int64(e.evictedBytes)
		return true
	})
	for _, g := range s.groups {
		n += 2 * recordOverhead * int64(1+2*len(g.consumers)+g.pending.len())
	}
	return n
}

// IsLive estimates whether the record with the given version and event is still part of the stream's state, so
// that a rewrite would have to copy it. Only the name and the ID of the event are used.
func (h *History) IsLive(s *Stream, e *Event, at keyindex.Version) (live bool) {
	switch {
	case !s.Exists || at.Compare(h.Base) < 0:
	case e.foreign: // an entry from another protocol may have been given a higher ID than e.ID
		s.Each(e.ID, MaxID, func(_ ID, first *Entry) bool {
			live = first.At.Compare(at) <= 0
			return false
		})
	case e.Name == "" || e.Name == copyEntry:
		entry := s.Entry(e.ID)
		live = entry != nil && entry.At == at
	default:
		live = at.Compare(h.baseEnd) <= 0
	}
	return live
}
