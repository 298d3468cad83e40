package rewriteplan

import "github.com/quirelog/quire/internal/metadata/catalog"

// sweepStepBytes is how much of a range is swept before the progress is stored and other work has its turn.
const sweepStepBytes = 64 << 20

// NextSweep returns the segments from which erased records must be removed next, and the command that notes that. It returns false if the
// range is swept, or must wait for a Kafka transaction.
// A sweep serves all erasures that were requested when it began, and later ones wait for the next.
func NextSweep(t *catalog.Topic, r *catalog.Range, txns Txns) (segments []catalog.SealedSegment, done catalog.NoteSwept, due bool) {
	w := r.Sweep
	if w == nil || w.Done == t.LastErasure() {
		return nil, done, false
	}
	done = catalog.NoteSwept{Topic: t.ID, Range: r.ID, Through: w.Through, At: max(w.At, r.Start)}
	if w.Through == 0 {
		done.Through = t.LastErasure()
	}
	segments = r.Segments[r.SegmentsBefore(done.At):]
	n := 0
	for bytes := uint64(0); done.At < r.ErasureEnd(done.Through) && bytes < sweepStepBytes; n++ {
		if !txns.IsDecided(r, &segments[n]) {
			return segments[:n], done, n > 0
		}
		done.At, bytes = segments[n].End, bytes+segments[n].Bytes
	}
	return segments[:n], done, true
}
