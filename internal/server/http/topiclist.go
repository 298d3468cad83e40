package httpfront

import (
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/server/api"
)

const (
	defaultTopicPage = 100
	maxTopicPage     = 1000
)

var topicListParams = []param{
	{name: "prefix", description: "return only topics whose names have this prefix"},
	{name: "search", description: "return only topics whose names contain this text, without regard to case"},
	{name: "max", description: "maximum number of topics, up to 1000 (default: 100, or all topics if there is no parameter)"},
	{name: "from", description: "cursor from the previous page"},
	{name: "stats", description: "add each topic's records, bytes, active ranges and write rate"},
}

// listedTopic is one JSON line in a paginated topic listing.
type listedTopic struct {
	view.Topic
	*topicStats
}

type topicStats struct {
	Records uint64 `json:"records"`
	Bytes   uint64 `json:"bytes"`
	Ranges  int    `json:"ranges"`
	Rate    uint64 `json:"bytes_per_second"`
	Stale   bool   `json:"stale,omitempty"`
}

// listTopicPage responds with one page of topics, followed by a cursor if there are more.
func (q *request) listTopicPage() (err error) {
	query := api.TopicQuery{Scope: q.scope, Prefix: q.query.Get("prefix"), Search: q.query.Get("search"), After: q.query.Get("from")}
	if query.Limit, err = q.number("max", defaultTopicPage, maxTopicPage); err != nil {
		return err
	}
	if query.Stats, err = q.flag("stats"); err != nil {
		return err
	}
	return list(q, func() (lines []any, _ bool, _ error) {
		page, more, err := q.session.Admin().FindTopics(q.Context(), query)
		for i := range page {
			line := listedTopic{Topic: infoOf(&page[i].TopicInfo)}
			if s := page[i].Stats; s != nil {
				line.topicStats = &topicStats{s.Records, s.Bytes, s.Ranges, s.Rate, s.Stale}
			}
			lines = append(lines, line)
		}
		if more {
			lines = append(lines, pageCursor{Type: "cursor", Cursor: page[len(page)-1].Name})
		}
		return lines, false, err
	})
}

// pageCursor is the last JSON line of a paginated listing. It holds the cursor for the next page.
type pageCursor struct {
	Type   string `json:"type"`
	Cursor string `json:"cursor"`
}
