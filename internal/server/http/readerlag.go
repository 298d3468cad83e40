package httpfront

import "github.com/quirelog/quire/internal/format/wire/quirev1"

// readerPage is a page of the list of all groups and queues.
type readerPage struct {
	Readers []readerInfo `json:"readers"`
	Cursor  string       `json:"cursor,omitempty"`
	// Partial is set if the client's permissions may have kept groups or queues off the page.
	Partial bool `json:"partial,omitempty"`
}

type readerInfo struct {
	Topic string `json:"topic"`
	Kind  string `json:"kind"`
	Name  string `json:"name"`
	lag
	Paused  bool   `json:"paused,omitempty"`
	Members uint32 `json:"members,omitempty"`
	Dead    uint64 `json:"dead,omitempty"`
	Error   string `json:"error,omitempty"`
	// Missed counts the records that were removed before the reader had finished them.
	Missed    uint64         `json:"missed,omitempty"`
	Retention *retentionRisk `json:"retention,omitempty"`
}

func (q *request) listReaderLag() error {
	most, err := q.number("max", 100, maxClaim)
	if err != nil {
		return err
	}
	kind := q.query.Get("kind")
	if kind != "" && kind != "group" && kind != "queue" {
		return invalid("kind must be group or queue, got %q", kind)
	}
	req := &quirev1.ListReaderLagRequest{OmitGroups: kind == "queue", OmitQueues: kind == "group", After: q.query.Get("from"), Limit: uint32(most)}
	req.Search = q.query.Get("search")
	if req.NamesOnly, err = q.flag("names-only"); err != nil {
		return err
	}
	if topic := q.query.Get("topic"); topic != "" {
		if req.Topic, err = q.session.TopicName(q.scope + topic); err != nil {
			return err
		}
	} else if q.scope != "" {
		return invalid("groups and queues cannot be listed by namespace: use /v1/readers, or give a topic")
	}
	res, partial, err := q.session.Admin().FindReaders(q.Context(), req)
	if err != nil {
		return err
	}
	out := readerPage{Readers: []readerInfo{}, Cursor: res.Next, Partial: partial}
	for _, r := range res.Readers {
		kind := "group"
		if r.IsQueue {
			kind = "queue"
		}
		out.Readers = append(out.Readers, readerInfo{
			r.Topic, kind, r.Name, lagOf(r.Lag), r.Paused, r.Members, r.Dead, r.Error, r.Missed, retentionRiskOf(r.Retention),
		})
	}
	return q.writeJSON(out)
}
