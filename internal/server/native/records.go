package native

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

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
	if r.Kafka != nil {
		m.Kafka = &quirev1.KafkaPosition{Partition: r.Kafka.Partition, Offset: r.Kafka.Offset}
	}
	for _, h := range r.Headers {
		m.Headers = append(m.Headers, &quirev1.StoredHeader{Name: []byte(h.Key), Value: h.Value})
	}
	return m
}
