package rewriteplan

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Filter chooses the records that a replacement keeps. It never sees control batches.
type Filter interface {
	Judge(*catalog.Range, *batch.Header) Verdict
	// Keeps is called for the records of a batch that must be examined.
	Keeps(*catalog.Range, *batch.Header, *batch.Entry) bool
}

// Verdict is what a Filter knows from a batch's header.
type Verdict uint8

// The verdicts.
const (
	Examine Verdict = iota
	KeepAll
	DropAll
)

// Everything is the Filter of a merge.
type Everything struct{}

// Judge implements Filter.
func (Everything) Judge(*catalog.Range, *batch.Header) Verdict { return KeepAll }

// Keeps implements Filter.
func (Everything) Keeps(*catalog.Range, *batch.Header, *batch.Entry) bool { return true }

// Unerased is the Filter that drops the records of erased keys.
type Unerased struct{ Erased *catalog.ErasedRecords }

// Judge implements Filter.
func (Unerased) Judge(*catalog.Range, *batch.Header) Verdict { return Examine }

// Keeps implements Filter.
func (f Unerased) Keeps(r *catalog.Range, h *batch.Header, e *batch.Entry) bool {
	return !f.Erased.Has(r.ID, h.Base+ident.Offset(e.Index), e.Key)
}

// Drops reports whether a filter drops any record of the batch b, which has the header h.
func Drops(f Filter, thinner *batch.Thinner, r *catalog.Range, h *batch.Header, b []byte) (drops bool, err error) {
	if h.Kind == batch.Control || h.Empty() {
		return false, nil
	}
	if v := f.Judge(r, h); v != Examine {
		return v == DropAll, nil
	}
	err = thinner.Scan(b, func(e *batch.Entry) { drops = drops || !f.Keeps(r, h, e) })
	return drops, err
}
