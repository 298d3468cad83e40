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
		return fmt.Errorf("key range %v", r.KeyRange)
	case r.Epoch < 1 || r.Epoch > counterBound:
		return fmt.Errorf("epoch %d", r.Epoch)
	case r.Version < 1 || r.Version > counterBound:
		return fmt.Errorf("version %d", r.Version)
	case r.Owner.Store.IsZero() || r.Owner.Process.IsZero():
		return errors.New("no owner")
	case r.Start > counterBound || r.UserBefore > uint64(r.Start):
		return fmt.Errorf("%d user records before start %d", r.UserBefore, r.Start)
	case len(r.Segments) > MaxSegments+grantReserve:
		return fmt.Errorf("%d segments, at most %d", len(r.Segments), MaxSegments+grantReserve)
	}
	due := OpenSegment{Base: r.Start, UserBefore: r.UserBefore}
	for i := range r.Segments {
		g := &r.Segments[i]
		if err := g.follows(due, i == 0 && r.Start > 0); err != nil {
			return err
		}
		if err := g.checkEnd(); err != nil {
			return err
		}
		if i > 0 && g.LastTime < r.Segments[i-1].LastTime {
			return fmt.Errorf("append time runs back in segment %v", g.ID)
		}
		due = OpenSegment{
			ID: g.ID + 1, Epoch: g.Epoch, Base: g.End, UserBefore: g.UserBefore + g.Users, Chain: g.Digest,
		}
	}
	n := len(r.Segments)
	if r.LastTime < 0 || n > 0 && r.LastTime != r.Segments[n-1].LastTime || due.Base == 0 && r.LastTime != 0 && r.Epoch == 1 {
		return fmt.Errorf("append time %s is not that of its last sealed segment", formatTime(r.LastTime))
	}
	if (r.Open == nil) != (len(r.Children) > 0) {
		return fmt.Errorf("sealed %v with %d children", r.Open == nil, len(r.Children))
	}
	if r.Open == nil {
		if due.Epoch > r.Epoch {
			return fmt.Errorf("epoch %d below its last segment's %d", r.Epoch, due.Epoch)
		}
		return nil
	}
	if err := r.Open.follows(due, len(r.Segments) == 0 && r.Start > 0); err != nil {
		return err
	}
	if r.Open.Epoch != r.Epoch || !r.Open.On(r.Owner.Store) {
		return fmt.Errorf("segment %v is open in epoch %d on stores %v, the grant is %d of store %v",
			r.Open.ID, r.Open.Epoch, r.Open.Replicas, r.Epoch, r.Owner.Store)
	}
	return nil
}

// follows verifies that s continues from the expected values in due: an ID and epoch at least as high, the same
// offset and record count, and the same checksum chain. anyChain skips the last check, for a segment whose
// predecessor was trimmed.
func (s *OpenSegment) follows(due OpenSegment, anyChain bool) error {
	switch {
	case s.ID < due.ID || s.Epoch < due.Epoch || s.Epoch < 1:
		return fmt.Errorf("segment %v of epoch %d, due is %v or above of epoch %d or above", s.ID, s.Epoch, due.ID, due.Epoch)
	case s.Base != due.Base || s.UserBefore != due.UserBefore:
		return fmt.Errorf("segment %v begins at %d with %d user records before, due is %d with %d",
			s.ID, s.Base, s.UserBefore, due.Base, due.UserBefore)
	case s.Chain != due.Chain && !anyChain:
		return fmt.Errorf("segment %v has chain %016x, due is %016x", s.ID, s.Chain, due.Chain)
	}
	if err := checkSlots(s.Replicas); err != nil {
		return fmt.Errorf("segment %v: %w", s.ID, err)
	}
	return nil
}

func (s *SealedSegment) checkEnd() error {
	switch {
	case s.End <= s.Base || s.End > counterBound:
		return fmt.Errorf("segment %v has the offsets %d to %d", s.ID, s.Base, s.End)
	case s.Users > uint64(s.End-s.Base):
		return fmt.Errorf("segment %v has %d user records in %d", s.ID, s.Users, s.End-s.Base)
	}
	return nil
}
