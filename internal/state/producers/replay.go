package producers

import (
	"fmt"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/outbox"
)

// Replay applies a stored batch to the state. It uses data batches and the control records written by
// Checkpoint, CloseRecord, FenceRecord and StepRecord, and ignores the rest. Batches must be passed whole, once each and in
// log order, from the start of a segment or snapshot. An error wraps ErrCorrupt, ErrLog or an error of package
// batch, and leaves the state unusable.
//
// The copies that a redrive appends have message IDs, and count as data. The caller must omit those of compaction.
func (s *State) Replay(stored []byte) error {
	var r batch.Reader
	if err := r.Reset(stored); err != nil {
		return fmt.Errorf("replay producer state: %w", err)
	}
	h := r.Header()
	if h.Kind != batch.Control {
		s.loading = nil // a data batch means that any unfinished snapshot of message IDs was abandoned
	}
	var err error
	switch p, has := r.Producer(); {
	case h.Kind == batch.Control:
		err = s.replayControl(&r)
	case h.Kind == batch.Data && has:
		err = s.replayData(&r, &p)
	case s.pending == nil:
		var messages []Message
		messages, err = readMessages(&r)
		s.Remember(messages, h.Epoch, h.Base, h.AppendTime)
	}
	if err != nil {
		return fmt.Errorf("replay producer state at offset %d: %w", h.Base, err)
	}
	s.Txns.Commit(h.End())
	return nil
}

func (s *State) replayData(r *batch.Reader, p *batch.Producer) error {
	if s.pending != nil {
		return fmt.Errorf("%w: the log has records in the middle of a producer snapshot, after %d of its parts", ErrLog, s.pending.parts)
	}
	if mark, ok := outbox.MarkOf(p); ok {
		s.Effects.Replay(&mark)
		return nil
	}
	h := r.Header()
	if mark, ok := batch.KafkaMarkOf(p); ok {
		s.AcceptKafka(&mark, int(h.Count), Place{Epoch: h.Epoch, Offset: h.Base, AppendTime: h.AppendTime, Sum: int64(h.UserBefore)})
		return nil
	}
	records, messages, err := readRecords(r)
	if err != nil {
		return err
	}
	if p.Session == keyWriteSession {
		s.RememberKeyWrite(MessageID(p.ID), Place{Epoch: h.Epoch, Offset: h.Base, AppendTime: h.AppendTime, Sum: records[0].Sum})
		return nil
	}
	if err := s.Accept(p, records, h.Epoch, h.Base, h.AppendTime); err != nil {
		return err
	}
	s.Remember(messages, h.Epoch, h.Base, h.AppendTime)
	return nil
}

func (s *State) replayControl(r *batch.Reader) error {
	for r.Next() {
		var err error
		switch v := r.Record(); string(v.Key) {
		case SnapshotKey:
			err = s.replayPart(v.Value)
		case CloseKey:
			err = s.replayClose(v.Value)
		case MessagesKey:
			err = s.replayUnscoped(v.Value)
		case IDsKey:
			err = s.replayIDs(v.Value)
		case outbox.AppliedKey:
			err = s.Effects.Load(v.Value)
		case StepKey:
			err = s.replayStep(v.Value, r.Header())
		case FenceKey:
			err = s.replayFence(v.Value, r.Header().AppendTime)
		}
		if err != nil {
			return err
		}
	}
	return r.Err()
}
