package httpfront

import (
	"cmp"
	"strings"

	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// readerPage is a page of the list of all groups and queues.
type readerPage struct {
	Readers []view.Reader `json:"readers"`
	Cursor  string        `json:"cursor,omitempty"`
	// Partial is set if the client's permissions may have kept groups or queues off the page.
	Partial bool `json:"partial,omitempty"`
}

func (q *request) listReaderLag() error {
	most, err := q.number("max", 100, maxClaim)
	if err != nil {
		return err
	}
	req := &quirev1.ListReaderLagRequest{OmitGroups: true, OmitQueues: true, After: q.query.Get("from"), Limit: uint32(most)}
	for kind := range strings.SplitSeq(cmp.Or(q.query.Get("kind"), "group,queue,"+view.KafkaGroupKind), ",") {
		switch kind {
		case "group":
			req.OmitGroups = false
		case "queue":
			req.OmitQueues = false
		case view.KafkaGroupKind:
			req.KafkaGroups = true
		default:
			return invalid("kind must be group or queue or %s, or several of them with commas, got %q", view.KafkaGroupKind, kind)
		}
	}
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
	return q.writeJSON(readerPage{Readers: view.ReadersOf(res), Cursor: res.Next, Partial: partial})
}
