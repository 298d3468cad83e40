package logreader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// addBatches adds the records that the reader wants from a range's stored batches to the result. It returns
// true if the read has reached its limits or its end offset (p.Until). If a batch begins with trimmed records,
// the rest is always copied into a new batch, so that the trimmed records do not leave the broker. So are the records
// of a thinned batch or one with broker time, which released clients could not read.
func (s *readResult) addBatches(batches [][]byte, p *rangePart, b readLimits) (bool, error) {
	for _, raw := range batches {
		h, err := batch.ParseHeader(raw)
		if err != nil {
			return true, err
		}
		skip, n := s.span(&h, p)
		passed := n
		switch {
		case h.Empty():
		case h.Kind == batch.Control:
			if ok, err := s.applyControlBatch(raw, p); !ok || err != nil {
				return true, err
			}
		case h.Kind == batch.Restated && len(s.next.Gaps) == 0 && !s.redriven:
		case p.Whole && s.match == nil && s.leavesForNextRead(&h, n, b):
			s.ended = true
			return true, nil
		case h.Kind == batch.Data && !h.Thinned && !h.BrokerTime && p.Whole && s.match == nil && h.Base >= p.cr.Floor.Offset && !shouldCopy(&h, min(n, b.records-s.records)):
			if s.records > 0 && s.bytes+deliveredSize(&h) > maxResponseBytes {
				return true, nil
			}
			passed = min(n, b.records-s.records)
			s.addSlice(Slice{Batch: raw, Skip: skip, Take: passed, Entry: p.Entry})
			s.unpacked += int(h.RawSize)
			if h.Compression == batch.KafkaForm {
				s.conversions = append(s.conversions, conversion{slice: len(s.slices) - 1, size: deliveredSize(&h)})
				s.bytes += deliveredSize(&h) - len(raw)
			}
		default:
			if passed, err = s.copyMatching(raw, &h, skip, n, p, b.records-s.records); err != nil {
				return true, err
			}
		}
		if s.scanned += max(len(raw), int(h.RawSize)); s.advance(&h, p, skip, passed, n, b) {
			return true, nil
		}
	}
	return false, nil
}

// span returns how many offsets of a batch the cursor has already passed, and how many of the rest lie before
// the offset at which the read must stop.
func (s *readResult) span(h *batch.Header, p *rangePart) (skip, n int) {
	if at := s.place(p).Offset; at > h.Base {
		skip = int(at - h.Base)
	}
	n = int(h.Count) - skip
	if p.Until > 0 && h.End() > p.Until {
		n = int(p.Until-h.Base) - skip
	}
	return skip, n
}

// advance moves the cursor past the records that were consumed from a batch, which may be fewer than were
// available. It returns true if the read has reached its limits or its end offset (p.Until).
func (s *readResult) advance(h *batch.Header, p *rangePart, skip, passed, n int, b readLimits) bool {
	at := s.place(p)
	s.advanced += uint64(h.Base + ident.Offset(skip+passed) - at.Offset)
	at.Epoch, at.Offset = h.Epoch, h.Base+ident.Offset(skip+passed)
	at.Hidden = h.Hidden(at.Offset)
	s.thinned = s.thinned || h.Thinned
	s.syncEntries(p)
	return passed < n || p.Until > 0 && at.Offset >= p.Until || s.full(b)
}

// shouldCopy reports whether the wanted records are a small fraction of a large batch. Copying them avoids
// sending the whole batch repeatedly to a reader that fetches a few records at a time.
func shouldCopy(h *batch.Header, records int) bool {
	return deliveredSize(h) > minPartBytes && records < int(h.Count)/4
}

func (s *readResult) addSlice(slice Slice) {
	s.slices = append(s.slices, slice)
	s.records += slice.Take
	s.bytes += len(slice.Batch)
}

// copyMatching copies the records of a batch that the reader should see, and returns the number of offsets
// examined. The byte limit applies to the uncompressed size, which can be much larger than the stored batch.
func (s *readResult) copyMatching(raw []byte, h *batch.Header, skip, n int, p *rangePart, records int) (passed int, err error) {
	picked, gaps := s.pickBuffers(p), keyindex.Gaps(s.next.Gaps)
	room := batch.Budget{Records: records, Bytes: maxResponseBytes - s.bytes}
	passed, err = batch.Pick(raw, skip, n, room, picked, func(v *batch.View) int {
		if s.match != nil && !s.match(v) || !s.redriven && !gaps.Visible(h, v) {
			return -1
		}
		return s.entryOf(p, v.Key, v.Offset)
	})
	s.addPicked(p, picked)
	return passed, err
}

// pickBuffers returns reusable buffers for copying selected records, one for each key range of the cursor that
// this read serves.
func (s *readResult) pickBuffers(p *rangePart) []batch.Picked {
	for len(s.picked) <= len(p.More) {
		s.picked = append(s.picked, batch.Picked{})
	}
	return s.picked[:len(p.More)+1]
}

func (s *readResult) addPicked(p *rangePart, picked []batch.Picked) {
	for i := range picked {
		if picked[i].Count > 0 {
			s.addSlice(Slice{Batch: picked[i].Batch, Take: picked[i].Count, Entry: p.entry(i)})
		}
	}
}
