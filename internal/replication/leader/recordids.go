package leader

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/internal/state/queue"
)

// assignIDs returns the IDs that the records of a will have if it is the next append, at the given time. A record with a
// duplicate message ID gets the ID of its original. The result is nil unless the append wants IDs.
func (r *Leader) assignIDs(a *Append, at ident.Timestamp) []string {
	if !a.WantIDs {
		return nil
	}
	ids, messages := make([]string, a.Records), r.messagesToCheck(a)
	next := producers.Place{Range: r.cfg.Range, Offset: r.log.Tail().End, AppendTime: at}
	var positions []ident.Position
	if len(messages) > 0 {
		positions = a.positions()
	}
	inBatch := map[producers.MessageID]string{}
	for i := range ids {
		var m *producers.Message
		if len(messages) > 0 && messages[0].Index == i {
			m, messages = &messages[0], messages[1:]
			if original, found := r.producers.Original(m, at); found {
				ids[i] = r.idOfMessage(original, positions[i])
				continue
			}
			if ids[i] = inBatch[m.ID]; ids[i] != "" {
				continue
			}
		}
		ids[i] = r.idOf(next)
		if next.Offset++; m != nil {
			inBatch[m.ID] = ids[i]
		}
	}
	return ids
}

// originalIDs returns the IDs of the records of a retried idempotent batch, or nil unless the append wants them.
func (r *Leader) originalIDs(a *Append, results []producers.Result) []string {
	if !a.WantIDs {
		return nil
	}
	ids := make([]string, len(results))
	for i := range results {
		switch results[i].Status {
		case producers.Appended:
			ids[i] = r.idOf(results[i].Place)
		case producers.NotKnown: // see findDroppedMessages
			ids[i] = r.idOfMessage(results[i].Place, a.sequenced.records[i].Position)
		}
	}
	return ids
}

func (r *Leader) idOf(p producers.Place) string {
	return queue.RecordID(r.cfg.Env.Topic().ID, keyindex.Place{Range: p.Range, Offset: p.Offset}, p.AppendTime)
}

// idOfMessage returns the ID of the original of a message, whose key has the given position, or "" if its range is gone.
//
// A range inherits its parents' message IDs, which do not record their range. Epochs keep increasing across splits and
// merges, so the original is in the first range that has held the key and has reached its epoch.
func (r *Leader) idOfMessage(original producers.Place, at ident.Position) string {
	if original.Epoch == r.log.Epoch() {
		return r.idOf(original)
	}
	t, at := r.cfg.Env.Topic(), keyspace.Place(r.cfg.KeyRange, at)
	i := slices.IndexFunc(t.Ranges, func(cr *catalog.Range) bool { return cr.KeyRange.Contains(at) && cr.Epoch >= original.Epoch })
	if i < 0 || !slices.ContainsFunc(t.Ranges[i].All(), func(g catalog.OpenSegment) bool { return g.Epoch <= original.Epoch }) {
		return ""
	}
	original.Range = t.Ranges[i].ID
	return r.idOf(original)
}

// positions returns the position in the keyspace of each record that has one.
func (a *Append) positions() []ident.Position {
	all := make([]ident.Position, a.Records)
	if a.sequenced != nil {
		for i, rec := range a.sequenced.records {
			all[i] = rec.Position
		}
		return all
	}
	var in batch.Reader
	if in.Reset(a.Batch) == nil { // the batch has been validated
		for i := 0; i < len(all) && in.Next(); i++ {
			all[i], _ = PositionOf(in.Record())
		}
	}
	return all
}
