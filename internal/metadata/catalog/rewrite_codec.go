package catalog

import (
	"github.com/quirelog/quire/internal/base/ident"
	pb "github.com/quirelog/quire/internal/metadata/catalog/catalogpb"
)

// This file converts replacements, compaction and erasures to and from protobuf messages; see convert.go.

// rewriteCommand is one of their commands. Each concerns one topic, and needs format version 11.
type rewriteCommand interface {
	Command
	topic() ident.TopicID
	encode(*pb.Command)
}

func (c BeginReplace) topic() ident.TopicID   { return c.Topic }
func (c CommitReplace) topic() ident.TopicID  { return c.Topic }
func (c AbortReplace) topic() ident.TopicID   { return c.Topic }
func (c NoteCompaction) topic() ident.TopicID { return c.Topic }
func (c EraseKeys) topic() ident.TopicID      { return c.Topic }
func (c NoteSwept) topic() ident.TopicID      { return c.Topic }
func (c ClearErasures) topic() ident.TopicID  { return c.Topic }
func (c FinishErasures) topic() ident.TopicID { return c.Topic }

func (c BeginReplace) encode(m *pb.Command) {
	m.Command = &pb.Command_BeginReplace{BeginReplace: &pb.BeginReplace{
		Topic: idBytes(c.Topic), Range: uint64(c.Range), Replacements: c.Replacements, Base: uint64(c.Base), End: uint64(c.End),
		Replicas: storesToPB(c.Replicas), Token: idBytes(c.Token),
	}}
}

func (c CommitReplace) encode(m *pb.Command) {
	m.Command = &pb.Command_CommitReplace{CommitReplace: &pb.CommitReplace{
		Topic: idBytes(c.Topic), TopicVersion: c.TopicVersion, Range: uint64(c.Range), Segment: uint64(c.Segment),
		Floor: uint64(c.Floor), Seal: sealToPB(c.Seal), Lost: c.Lost,
	}}
}

func (c AbortReplace) encode(m *pb.Command) {
	m.Command = &pb.Command_AbortReplace{AbortReplace: &pb.AbortReplace{
		Topic: idBytes(c.Topic), Range: uint64(c.Range), Segment: uint64(c.Segment),
	}}
}

func (c NoteCompaction) encode(m *pb.Command) {
	m.Command = &pb.Command_NoteCompaction{NoteCompaction: &pb.NoteCompaction{
		Topic: idBytes(c.Topic), Range: uint64(c.Range), Before: compactionToPB(c.Before), After: compactionToPB(c.After),
	}}
}

func (c EraseKeys) encode(m *pb.Command) {
	m.Command = &pb.Command_EraseKeys{EraseKeys: &pb.EraseKeys{
		Topic: idBytes(c.Topic), Last: c.Last, Token: idBytes(c.Token), RequestedUs: int64(c.Requested), Keys: digestsToPB(c.Keys),
	}}
}

func (c NoteSwept) encode(m *pb.Command) {
	m.Command = &pb.Command_NoteSwept{NoteSwept: &pb.NoteSwept{
		Topic: idBytes(c.Topic), Range: uint64(c.Range), Through: c.Through, At: uint64(c.At),
	}}
}

func (c ClearErasures) encode(m *pb.Command) {
	m.Command = &pb.Command_ClearErasures{ClearErasures: &pb.ClearErasures{
		Topic: idBytes(c.Topic), Through: c.Through, NowUs: int64(c.Now),
	}}
}

func (c FinishErasures) encode(m *pb.Command) {
	m.Command = &pb.Command_FinishErasures{FinishErasures: &pb.FinishErasures{
		Topic: idBytes(c.Topic), Through: c.Through,
	}}
}

// rewriteCommand decodes the content of a pb.Command, or returns nil if it is of another kind.
func (d *decoder) rewriteCommand(m any) Command {
	switch m := m.(type) {
	case *pb.Command_BeginReplace:
		c := m.BeginReplace
		return BeginReplace{
			d.id(c.Topic), ident.RangeID(c.Range), c.Replacements, ident.Offset(c.Base), ident.Offset(c.End), d.stores(c.Replicas), d.id(c.Token),
		}
	case *pb.Command_CommitReplace:
		c := m.CommitReplace
		return CommitReplace{
			d.id(c.Topic), c.TopicVersion, ident.RangeID(c.Range), ident.SegmentID(c.Segment), ident.Offset(c.Floor), sealFromPB(c.Seal), c.Lost,
		}
	case *pb.Command_AbortReplace:
		c := m.AbortReplace
		return AbortReplace{d.id(c.Topic), ident.RangeID(c.Range), ident.SegmentID(c.Segment)}
	case *pb.Command_NoteCompaction:
		c := m.NoteCompaction
		return NoteCompaction{d.id(c.Topic), ident.RangeID(c.Range), compactionFromPB(c.Before), compactionFromPB(c.After)}
	case *pb.Command_EraseKeys:
		c := m.EraseKeys
		return EraseKeys{d.id(c.Topic), c.Last, d.id(c.Token), ident.Timestamp(c.RequestedUs), d.digests(c.Keys)}
	case *pb.Command_NoteSwept:
		c := m.NoteSwept
		return NoteSwept{d.id(c.Topic), ident.RangeID(c.Range), c.Through, ident.Offset(c.At)}
	case *pb.Command_ClearErasures:
		c := m.ClearErasures
		return ClearErasures{d.id(c.Topic), c.Through, ident.Timestamp(c.NowUs)}
	case *pb.Command_FinishErasures:
		c := m.FinishErasures
		return FinishErasures{d.id(c.Topic), c.Through}
	}
	return nil
}

func attemptToPB(a *ReplaceAttempt) *pb.ReplaceAttempt {
	if a == nil {
		return nil
	}
	return &pb.ReplaceAttempt{Segment: openToPB(a.OpenSegment), End: uint64(a.End), Token: idBytes(a.Token)}
}

func (d *decoder) attempt(m *pb.ReplaceAttempt) *ReplaceAttempt {
	if m == nil {
		return nil
	}
	return &ReplaceAttempt{d.open(m.Segment), ident.Offset(m.End), d.id(m.Token)}
}

func compactionToPB(c Compaction) *pb.Compaction {
	return &pb.Compaction{Clean: c.Clean, Tombstones: c.Tombstones, Horizon: c.Horizon, HorizonUs: int64(c.HorizonTime)}
}

func compactionFromPB(m *pb.Compaction) Compaction {
	return Compaction{m.GetClean(), m.GetTombstones(), m.GetHorizon(), ident.Timestamp(m.GetHorizonUs())}
}

func sweepToPB(w *Sweep) *pb.Sweep {
	if w == nil {
		return nil
	}
	m := &pb.Sweep{Done: w.Done, Through: w.Through, At: uint64(w.At)}
	for _, e := range w.Ends {
		m.Ends = append(m.Ends, &pb.ErasureEnd{Number: e.Number, End: uint64(e.End)})
	}
	return m
}

func sweepFromPB(m *pb.Sweep) *Sweep {
	if m == nil {
		return nil
	}
	w := &Sweep{Done: m.Done, Through: m.Through, At: ident.Offset(m.At)}
	for _, e := range m.Ends {
		w.Ends = append(w.Ends, ErasureEnd{e.GetNumber(), ident.Offset(e.GetEnd())})
	}
	return w
}

func erasureItem(e *Erasure) *pb.SnapshotItem {
	m := &pb.Erasure{Token: idBytes(e.Token), RequestedUs: int64(e.Requested), Keys: digestsToPB(e.Keys), ClearedUs: int64(e.Cleared)}
	return &pb.SnapshotItem{Item: &pb.SnapshotItem_Erasure{Erasure: m}}
}

func (d *decoder) erasure(m *pb.Erasure) Erasure {
	return Erasure{Token: d.id(m.Token), Requested: ident.Timestamp(m.RequestedUs), Keys: d.digests(m.Keys), Cleared: ident.Timestamp(m.ClearedUs)}
}

func digestsToPB(keys []KeyDigest) (list [][]byte) {
	for i := range keys {
		list = append(list, keys[i][:])
	}
	return list
}

func (d *decoder) digests(list [][]byte) (keys []KeyDigest) {
	for _, b := range list {
		keys = append(keys, KeyDigest(d.id(b)))
	}
	return keys
}
