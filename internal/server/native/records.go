package native

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

// dispatchRecords serves a request that browses or trims a topic.
func dispatchRecords(ctx context.Context, s *api.Session, m wire.Message) (wire.Message, error) {
	switch m := m.(type) {
	case *quirev1.ReadBackwardRequest:
		page, err := s.Log().ReadBackward(ctx, api.BackwardRequest{
			Topic: m.Topic, From: api.StartOf(m.From), Before: endOf(m.Before), Filter: filterOf(m.Filter), MaxRecords: bounded(m.MaxRecords),
			Search: api.ValueSearch{Text: m.ValueContains, IgnoreCase: m.IgnoreCase},
		})
		return recordPage(&page), err
	case *quirev1.GetRecordRequest:
		r, err := s.Log().Record(ctx, m.Topic, m.Id)
		return &quirev1.GetRecordResponse{Record: storedRecord(&r)}, err
	case *quirev1.HistogramRequest:
		h, err := s.Log().Histogram(ctx, api.HistogramRequest{Topic: m.Topic, From: api.StartOf(m.From), To: endOf(m.To), Steps: bounded(m.Steps)})
		return &quirev1.HistogramResponse{FromUs: int64(h.From), ToUs: int64(h.To), StepUs: int64(h.Step), Counts: h.Counts}, err
	}
	q := m.(*quirev1.TrimTopicRequest)
	res, err := s.Admin().TrimTopic(ctx, q.Topic, api.StartOf(q.Before), q.DryRun)
	return &quirev1.TrimTopicResponse{Before: res.Before, Records: res.Records, Bytes: res.Bytes, UnconfirmedNodes: res.Unconfirmed}, err
}

// endOf converts the position at which a read request stops. The default is the end of the topic.
func endOf(m *quirev1.Start) api.Start {
	if m.GetAt() == nil {
		return api.Start{Kind: api.StartEnd}
	}
	return api.StartOf(m)
}

func recordPage(p *api.Page) *quirev1.ReadBackwardResponse {
	m := &quirev1.ReadBackwardResponse{
		Cursor: p.Cursor, End: p.End, AtStart: p.AtStart, Remaining: p.Remaining, ScannedBytes: uint64(p.Scanned),
		ScannedRecords: p.ScannedRecords, ScannedToUs: int64(p.ScannedTo),
	}
	for i := range p.Items {
		if item := &p.Items[i]; item.Gap != nil {
			m.Items = append(m.Items, &quirev1.PageItem{Gap: gapMessage(item.Gap)})
		} else {
			m.Items = append(m.Items, &quirev1.PageItem{Record: storedRecord(&item.StoredRecord)})
		}
	}
	return m
}

func storedRecord(r *api.StoredRecord) *quirev1.StoredRecord {
	m := &quirev1.StoredRecord{
		Id: r.ID, Cursor: r.Cursor, Version: r.Version, Key: r.Key, Value: r.Value, Deleted: r.Deleted,
		TimeUs: r.Time.UnixMicro(), AppendTimeUs: int64(ident.TimestampOf(r.AppendTime)),
		NotBeforeUs: int64(ident.TimestampOf(r.NotBefore)), ExpiresUs: int64(ident.TimestampOf(r.Expires)),
	}
	for _, h := range r.Headers {
		m.Headers = append(m.Headers, &quirev1.StoredHeader{Name: []byte(h.Key), Value: h.Value})
	}
	return m
}
