package logreader

import (
	"bytes"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// This file is the filter that keeps the aborted and undecided records of Kafka transactions from all readers (X11).
//
// It never asks a leader. A view that is old or missing makes it stop early, just as an old high watermark does, and readers confirm
// both in the same way. It decides by the batch and not by the catalog, which may not show yet that the topic has transactions.

// errUndecided means that a read begins at a batch whose transaction is not known to have ended.
var errUndecided = sentinel.New(status.Unavailable, "the record belongs to a Kafka transaction that is still open")

// errNoView means that this broker has no view of a partition, as after a restart or when a partition has just been added.
var errNoView = sentinel.New(status.Unavailable, "the partition's leader has not reported its Kafka transactions yet")

// isHeld reports whether a read has failed only because it must wait for a newer view.
func isHeld(err error) bool { return errors.Is(err, errUndecided) || errors.Is(err, errNoView) }

// errOutdatedSegment means that a segment has left the catalog, so the view may have forgotten its aborted records.
var errOutdatedSegment = errors.New("the segment was replaced or deleted")

// isolation selects the records of Kafka transactions that a read returns.
type isolation bool

const (
	readCommitted   isolation = false
	readUncommitted isolation = true
)

// rangeRead is the result of one read of a range.
type rangeRead struct {
	storage.Batches
	// aborted is the stored size of the batches that have become holes. It counts as work done.
	aborted int
}

// undecidedBatch is where the filter has last stopped in a range.
type undecidedBatch struct {
	segment     ident.SegmentID
	base        ident.Offset
	kafkaOffset int64
}

// lastUndecided returns the zero value if the filter has never stopped in the range.
func (s *Segments) lastUndecided(id ident.RangeID) undecidedBatch {
	stored, _ := s.undecided.Load(id)
	b, _ := stored.(undecidedBatch)
	return b
}

// isStillUndecided reports whether a read would stop at once. Every append wakes the waiting readers, which would otherwise read the
// open transaction again each time.
func (s *Segments) isStillUndecided(cr *catalog.Range, segment ident.SegmentID, at ident.Offset) bool {
	if !s.info().KafkaTxns {
		return false
	}
	b := s.lastUndecided(cr.ID)
	if b.segment != segment || b.base != at {
		return false
	}
	view, _ := s.topic.TxnView(cr)
	return view != nil && b.kafkaOffset >= view.Stable
}

func isTransactional(b []byte) bool {
	_, ok := batch.TransactionOf(b)
	return ok
}

// keepDecided ends a read of a segment before its first undecided batch, and replaces the aborted ones with holes. After an error,
// the read is empty and released.
func (s *Segments) keepDecided(cr *catalog.Range, open *catalog.OpenSegment, r *rangeRead) (err error) {
	if !slices.ContainsFunc(r.List, isTransactional) || cr.Replaced(open.Base) { // a replacement has only committed records
		return nil
	}
	view, _ := s.topic.TxnView(cr)
	if s.isCurrent(cr.ID, open) { // the order matters: a catalog snapshot is as new as any view that was taken before it
		err = s.applyView(view, cr, open.ID, r)
	} else {
		err = errOutdatedSegment
	}
	if err != nil {
		r.Release()
		*r = rangeRead{}
	}
	r.freeAborted()
	return err
}

func (s *Segments) isCurrent(in ident.RangeID, open *catalog.OpenSegment) bool {
	cr, ok := s.info().Range(in)
	if !ok {
		return false
	}
	now, ok := cr.Find(open.Base)
	return ok && now.ID == open.ID
}

func (s *Segments) applyView(view *kafkatxn.View, cr *catalog.Range, segment ident.SegmentID, r *rangeRead) error {
	for i, b := range r.List {
		producer, ok := batch.TransactionOf(b)
		if !ok {
			continue
		}
		h, err := batch.ParseHeader(b)
		if err != nil {
			return err
		}
		switch at := int64(cr.KafkaOffset(h.UserBefore)); {
		case view == nil && i == 0:
			return errNoView
		case view == nil || at >= view.Stable:
			s.undecided.Store(cr.ID, undecidedBatch{segment, h.Base, at})
			if r.List = r.List[:i]; i == 0 {
				return errUndecided
			}
			return nil
		case view.Aborted(producer, at):
			if r.aborted == 0 {
				r.List = slices.Clone(r.List) // a cache may own it
			}
			r.List[i], r.aborted = h.Emptied(), r.aborted+len(b)
		}
	}
	return nil
}

// freeAborted copies the batches out of buffers that hold mostly aborted ones, since readers reserve memory only for what they deliver.
func (r *rangeRead) freeAborted() {
	if r.aborted == 0 || r.aborted < totalSize(r.List) {
		return
	}
	for i, b := range r.List {
		r.List[i] = bytes.Clone(b)
	}
	r.Release()
	r.Batches = storage.Batches{List: r.List}
}

func totalSize(batches [][]byte) (n int) {
	for _, b := range batches {
		n += len(b)
	}
	return n
}

// isKnownAborted reports whether the known view has aborted the stored batch b, which has the header h.
func (s *Segments) isKnownAborted(cr *catalog.Range, h *batch.Header, b []byte) bool {
	producer, ok := batch.TransactionOf(b)
	if !ok {
		return false
	}
	view, _ := s.topic.TxnView(cr)
	return view != nil && view.Aborted(producer, int64(cr.KafkaOffset(h.UserBefore)))
}
