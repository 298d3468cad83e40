package rewriteplan

import (
	"bytes"
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Output turns the batches of the inputs into the batches of a replacement. Besides what its filter drops, it omits control records and the
// records below the range's floor. Adjacent batches without a survivor become one hole.
type Output struct {
	rng     *catalog.Range
	filter  Filter
	thinner *batch.Thinner
	// mixes is set if a hole may join batches of several kinds, which changes the number of user records before the offsets inside it.
	// Otherwise each producer snapshot of a compacted topic would leave two headers for ever.
	mixes bool

	// next is the stamp of the next batch, and gap describes the dropped offsets from there on.
	next batch.Stamp
	gap  struct{ hidden, users uint64 }
	seal catalog.Seal

	ready [][]byte
	// Removed counts the records that were dropped, without control records.
	Removed int
}

// NewOutput starts the replacement that is in progress in a range.
func NewOutput(t *catalog.Topic, r *catalog.Range, f Filter, thinner *batch.Thinner) *Output {
	g := r.Replacing
	return &Output{
		rng: r, filter: f, thinner: thinner, mixes: t.Partitioned(),
		next: batch.Stamp{Epoch: g.Epoch, Base: g.Base, UserBefore: g.UserBefore, Chain: g.Chain},
	}
}

// Add takes the next batch of the inputs, which has the header h. It does not retain b.
func (o *Output) Add(h *batch.Header, b []byte) error {
	if base := o.next.Base + ident.Offset(o.gap.hidden+o.gap.users); h.Base != base || h.UserBefore != o.next.UserBefore+o.gap.users {
		return fmt.Errorf("%w: the batch at offset %d does not continue the log at offset %d", batch.ErrCorrupt, h.Base, base)
	}
	out, kept, err := o.thin(h, b)
	if err != nil {
		return err
	}
	if h.Kind != batch.Control {
		o.Removed += h.Records() - kept
	}
	// The catalog has the number of user records before the floor, so that must not change.
	atFloor := h.Base < o.rng.Floor.Offset && o.rng.Floor.Offset <= h.End()
	if kept > 0 || atFloor || !o.mixes && h.Kind != batch.Data && o.gap.users > 0 {
		o.closeGap()
	}
	o.next.AppendTime = h.AppendTime
	if kept > 0 {
		o.emit(out, uint64(h.Count), h.UserRecords())
		return nil
	}
	o.gap.users += h.UserRecords()
	o.gap.hidden += uint64(h.Count) - h.UserRecords()
	if atFloor {
		o.closeGap()
	}
	return nil
}

func (o *Output) thin(h *batch.Header, b []byte) (out []byte, kept int, err error) {
	floor := o.rng.Floor.Offset
	if h.Kind == batch.Control || h.Empty() || h.End() <= floor {
		return nil, 0, nil
	}
	verdict := o.filter.Judge(o.rng, h)
	switch {
	case verdict == DropAll:
		return nil, 0, nil
	case verdict == KeepAll && h.Base >= floor:
		_, err := batch.Check(b)
		return bytes.Clone(b), h.Records(), err
	}
	return o.thinner.Thin(b, func(e *batch.Entry) bool {
		return h.Base+ident.Offset(e.Index) >= floor && (verdict == KeepAll || o.filter.Keeps(o.rng, h, e))
	})
}

// closeGap writes the holes for the dropped offsets.
func (o *Output) closeGap() {
	for n := uint64(0); o.gap.hidden > 0; o.gap.hidden -= n {
		n = min(o.gap.hidden, batch.MaxHole)
		o.emit(batch.Hole(batch.Control, uint32(n)), n, 0)
	}
	for n := uint64(0); o.gap.users > 0; o.gap.users -= n {
		n = min(o.gap.users, batch.MaxHole)
		o.emit(batch.Hole(batch.Data, uint32(n)), n, n)
	}
}

func (o *Output) emit(b []byte, count, users uint64) {
	o.next.Apply(b)
	o.next.Base, o.next.UserBefore, o.next.Chain = o.next.Base+ident.Offset(count), o.next.UserBefore+users, batch.NextChain(b)
	o.seal = catalog.Seal{
		End: o.next.Base, Digest: o.next.Chain, Users: o.seal.Users + users, Bytes: o.seal.Bytes + uint64(len(b)), LastTime: o.next.AppendTime,
	}
	o.ready = append(o.ready, b)
}

// Bytes returns the size of all batches so far.
func (o *Output) Bytes() uint64 { return o.seal.Bytes }

// Take returns the batches that were completed since the last call. The caller owns them.
func (o *Output) Take() (list [][]byte) {
	list, o.ready = o.ready, nil
	return list
}

// Finish completes the replacement, whose last input is given. The offsets that were not added are lost, and it returns their number.
func (o *Output) Finish(last *catalog.SealedSegment) (seal catalog.Seal, lost uint64) {
	o.closeGap()
	lost = uint64(last.End - o.next.Base)
	o.gap.users = min(last.UserBefore+last.Users-o.next.UserBefore, lost)
	o.gap.hidden, o.next.AppendTime = lost-o.gap.users, last.LastTime
	o.closeGap()
	return o.seal, lost
}
