package catalog

import (
	"errors"
	"fmt"
)

// check verifies the invariants of a single range: its segments are contiguous in offsets, record counts and
// checksum chain, and their epochs never decrease.
func (r *Range) check() error {
	switch {
	case !r.KeyRange.Valid():
		return fmt.Errorf("invalid key range %v", r.KeyRange)
	case r.Epoch < 1 || r.Epoch > counterBound:
		return fmt.Errorf("leader epoch %d is zero or too large", r.Epoch)
	case r.Version < 1 || r.Version > counterBound:
		return fmt.Errorf("range version %d is zero or too large", r.Version)
	case r.Owner.Store.IsZero() || r.Owner.Process.IsZero():
		return errors.New("the range's leader has no store ID or process ID")
	case r.Start > counterBound || r.UserBefore > uint64(r.Start):
		return fmt.Errorf("invalid start of the range's log: %d user records are counted before start offset %d", r.UserBefore, r.Start)
	case r.Floor.Offset > r.End() || r.Floor.UserBefore > uint64(r.Floor.Offset):
		return fmt.Errorf("the range is trimmed to %+v, which is invalid because its sealed segments end at offset %d", r.Floor, r.End())
	case len(r.Segments) > MaxSegments+grantReserve:
		return fmt.Errorf("%d segments exceed the limit of %d", len(r.Segments), MaxSegments+grantReserve)
	}
	due := OpenSegment{Base: r.Start, UserBefore: r.UserBefore}
	for i := range r.Segments {
		g := &r.Segments[i]
		if err := g.follows(due, i == 0 && r.Start > 0); err != nil {
			return err
		}
		if err := g.checkStorage(); err != nil {
			return err
		}
		if err := g.checkEnd(); err != nil {
			return err
		}
		if i > 0 && g.LastTime < r.Segments[i-1].LastTime {
			return fmt.Errorf("the last append time of segment %v is earlier than that of the previous segment", g.ID)
		}
		due = OpenSegment{ID: due.ID, Epoch: g.Epoch, Base: g.End, UserBefore: g.UserBefore + g.Users, Chain: g.NextChain()}
		if g.Replacement == nil {
			due.ID = g.ID + 1
		}
	}
	if err := r.checkReplacements(); err != nil {
		return err
	}
	n := len(r.Segments)
	if r.LastTime < 0 || n > 0 && r.LastTime != r.Segments[n-1].LastTime || due.Base == 0 && r.LastTime != 0 && r.Epoch == 1 {
		return fmt.Errorf("append time %s does not match the last sealed segment", formatTime(r.LastTime))
	}
	if (r.Open == nil) != (len(r.Children) > 0) {
		return fmt.Errorf("the range has sealed=%v and %d child ranges, but a sealed range must have children and an open range must have none", r.Open == nil, len(r.Children))
	}
	if r.Open == nil {
		if due.Epoch > r.Epoch {
			return fmt.Errorf("epoch %d is lower than the last segment's epoch %d", r.Epoch, due.Epoch)
		}
		return nil
	}
	if err := r.Open.follows(due, len(r.Segments) == 0 && r.Start > 0); err != nil {
		return err
	}
	if err := r.Open.checkReplicas(); err != nil {
		return err
	}
	if r.Open.Epoch != r.Epoch && !r.hasSkippedEpochs() || !r.Open.On(r.Owner.Store) {
		return fmt.Errorf("open segment %v has epoch %d and stores %v, but the range has epoch %d and owner %v",
			r.Open.ID, r.Open.Epoch, r.Open.Replicas, r.Epoch, r.Owner.Store)
	}
	return nil
}

// follows verifies that a segment continues where the previous segment ended. Its ID and epoch must be at least
// the expected ones. Its base offset, count of preceding records and running checksum must equal the expected
// ones. If anyChain is set, the checksum is not compared, because the previous segment has been trimmed.
func (s *OpenSegment) follows(due OpenSegment, anyChain bool) error {
	switch {
	case s.ID < due.ID || s.Epoch < due.Epoch || s.Epoch < 1:
		return fmt.Errorf("segment %v has epoch %d, expected an ID of at least %v and an epoch of at least %d", s.ID, s.Epoch, due.ID, due.Epoch)
	case s.Base != due.Base || s.UserBefore != due.UserBefore:
		return fmt.Errorf("segment %v has base offset %d and preceding record count %d, expected %d and %d",
			s.ID, s.Base, s.UserBefore, due.Base, due.UserBefore)
	case s.Chain != due.Chain && !anyChain:
		return fmt.Errorf("segment %v starts with the running checksum %016x, but the previous segment ends with %016x", s.ID, s.Chain, due.Chain)
	}
	return nil
}

func (s *OpenSegment) checkReplicas() error {
	if err := checkSlots(s.Replicas); err != nil {
		return fmt.Errorf("segment %v: %w", s.ID, err)
	}
	return nil
}

func (g *SealedSegment) checkEnd() error {
	switch {
	case g.End <= g.Base || g.End > counterBound:
		return fmt.Errorf("segment %v has an invalid offset range %d to %d", g.ID, g.Base, g.End)
	case g.Users > uint64(g.End-g.Base):
		return fmt.Errorf("segment %v has %d user records, but only %d records in total", g.ID, g.Users, g.End-g.Base)
	case g.Times != nil:
		return g.checkTimes(g.Times)
	}
	return nil
}
