package httpfront

import (
	"maps"
	"net/http"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// topicInfo is the JSON form of a topic, as in `quire topic list --json`.
type topicInfo struct {
	Name     string            `json:"name"`
	Type     string            `json:"type"`
	ID       string            `json:"id"`
	Created  string            `json:"created"`
	Settings map[string]string `json:"settings"`
}

func infoOf(t *topics.TopicInfo) topicInfo {
	return topicInfo{t.Name, t.Type.String(), t.ID.String(), jsonl.Time(t.Created.Time()), toJSONNames(t.Settings.Values())}
}

// topicDetail is the operator's view of a topic, as in `quire topic describe --json`.
type topicDetail struct {
	topicInfo
	Records uint64        `json:"records"`
	Bytes   uint64        `json:"bytes"`
	Keys    *usage        `json:"key_usage,omitempty"`
	Ranges  []jsonl.Range `json:"ranges"`
}

type usage struct {
	Live        uint64 `json:"live_bytes"`
	Dead        uint64 `json:"dead_bytes"`
	Reclaimable uint64 `json:"reclaimable_bytes"`
}

func (q *request) describeTopic() error {
	d, err := q.broker.DescribeTopic(q.Context(), q.topic)
	if err != nil {
		return err
	}
	out := topicDetail{topicInfo: infoOf(&d.TopicInfo), Records: d.Records(), Bytes: d.Bytes(), Ranges: []jsonl.Range{}}
	if d.Keys != nil {
		out.Keys = &usage{d.Keys.Live, d.Keys.Dead, d.Keys.Reclaimable}
	}
	for i := range d.Ranges {
		r := &d.Ranges[i]
		row := jsonl.Range{
			ID: uint64(r.ID), First: jsonl.Position(uint64(r.First)), Last: jsonl.Position(uint64(r.Last)), Epoch: uint64(r.Epoch),
			Start: uint64(r.Start), End: uint64(r.End), Records: r.Records, Bytes: r.Bytes,
			ByLoad: r.ByLoad, Rate: r.Rate, HotKey: jsonl.Key(r.HotKey), HotPercent: r.HotPercent,
			Segments: []jsonl.Segment{}, Parents: numbers(r.Parents), Children: numbers(r.Children),
		}
		for _, s := range r.Segments {
			row.Segments = append(row.Segments, jsonl.Segment{
				ID: uint64(s.ID), Epoch: uint64(s.Epoch), Start: uint64(s.Start), End: uint64(s.End), Sealed: s.Sealed, Bytes: s.Bytes,
				Nodes: append([]string{}, s.Nodes...),
			})
		}
		out.Ranges = append(out.Ranges, row)
	}
	return q.writeJSON(out)
}

func numbers(ids []ident.RangeID) []uint64 {
	out := make([]uint64, len(ids))
	for i, id := range ids {
		out[i] = uint64(id)
	}
	return out
}

// listTopics lists the topics of the namespace in the path, or all topics if the path names none.
func (q *request) listTopics() error {
	var out []topicInfo
	for after, more := "", true; more; {
		page, next, err := q.broker.ListTopics(q.Context(), false, after, 0)
		if err != nil {
			return err
		}
		for i := range page {
			after = page[i].Name
			if full, err := catalog.ParseName(after); err == nil && strings.HasPrefix(full.String(), q.scope) {
				out = append(out, infoOf(&page[i]))
			}
		}
		more = next && len(page) > 0
	}
	return list(q, out)
}

// createTopicRequest is the body of a request that creates a topic.
type createTopicRequest struct {
	// Type is log, cache or counter. The default is log.
	Type     string        `json:"type,omitempty"`
	Settings settingValues `json:"settings,omitempty"`
}

func (q *request) createTopic() error {
	var c createTopicRequest
	if err := q.decodeJSON(&c); err != nil {
		return err
	}
	typ, err := catalog.Log, error(nil)
	if c.Type != "" {
		if typ, err = catalog.ParseTopicType(c.Type); err != nil {
			return err
		}
	}
	if q.conditions.match.present { // the topic must exist, so there is nothing to create
		return q.confirmTopic(typ, fromJSONNames(c.Settings))
	}
	t, err := q.broker.CreateTopic(q.Context(), q.topic, typ, fromJSONNames(c.Settings))
	switch {
	case status.CodeOf(err) == status.TopicExists && !q.conditions.hold(true, ""):
		return preconditionFailed()
	case err == nil:
		q.w.Header().Set("Content-Type", "application/json")
		q.w.WriteHeader(http.StatusCreated)
	case status.CodeOf(err) != status.TopicExists || !q.topicMatches(typ, fromJSONNames(c.Settings)):
		return err
	default:
		d, err := q.broker.DescribeTopic(q.Context(), q.topic)
		if err != nil {
			return err
		}
		t = d.TopicInfo
	}
	return q.writeJSON(infoOf(&t))
}

// confirmTopic handles a PUT with If-Match. It succeeds if the topic exists with the requested type and settings.
func (q *request) confirmTopic(typ catalog.TopicType, settings map[string]string) error {
	d, err := q.broker.DescribeTopic(q.Context(), q.topic)
	switch {
	case err != nil && status.CodeOf(err) != status.TopicNotFound:
		return err
	case !q.conditions.hold(err == nil, ""):
		return preconditionFailed()
	case !q.topicMatches(typ, settings):
		return status.New(status.TopicExists, "topic %q already exists with a different type or settings", q.topic)
	}
	return q.writeJSON(infoOf(&d.TopicInfo))
}

// topicMatches reports whether the existing topic has the requested type and settings, in which case a retried
// create succeeds.
func (q *request) topicMatches(typ catalog.TopicType, settings map[string]string) bool {
	t, err := q.broker.Lookup(q.topic)
	if err != nil || t.Info().Type != typ {
		return false
	}
	asked, err := t.Info().Settings.With(settings)
	return err == nil && maps.Equal(asked.Values(), t.Info().Settings.Values())
}

func (q *request) alterTopic() error {
	var c settingChanges
	if err := q.decodeJSON(&c); err != nil {
		return err
	}
	if len(c.Settings) == 0 {
		return invalid(`request body has no settings: expected an object such as {"settings":{"retention-age":"7d"}}`)
	}
	t, err := q.broker.AlterTopic(q.Context(), q.topic, fromJSONNames(c.Settings))
	if err != nil {
		return err
	}
	return q.writeJSON(infoOf(&t))
}

// deleteTopic deletes a topic, whose name must be repeated in ?confirm. Browsers and proxies normalize paths,
// which can turn a request for the key ".." into a request for its topic.
func (q *request) deleteTopic() error {
	if confirmed := q.query.Get("confirm"); confirmed != q.pathValue("topic") && confirmed != q.topic {
		return &httpError{
			err:  invalid("deleting topic %q and its records requires ?confirm=%s", q.topic, q.pathValue("topic")),
			hint: "add the parameter to delete the topic; to delete a key, pass it in ?key=",
		}
	}
	return q.noContent(q.broker.DeleteTopic(q.Context(), q.topic))
}

// noContent responds with 204 if err is nil, and returns err.
func (q *request) noContent(err error) error {
	if err == nil {
		q.w.WriteHeader(http.StatusNoContent)
	}
	return err
}

func (q *request) splitTopic() error {
	key, err := q.key()
	if err != nil {
		return err
	}
	return q.noContent(q.broker.SplitTopic(q.Context(), q.topic, key))
}

func (q *request) mergeTopic() error { return q.noContent(q.broker.MergeTopic(q.Context(), q.topic)) }

func (q *request) reassignTopic() error {
	return q.noContent(q.broker.RestripeTopic(q.Context(), q.topic))
}

func (q *request) compactTopic() error {
	return q.noContent(q.broker.CompactTopic(q.Context(), q.topic))
}

// describeError explains an error code. The "type" URI of a problem document points to this route.
func (q *request) describeError() error {
	code := status.Code(q.pathValue("code"))
	row := status.Lookup(code)
	if code != status.Internal && row.Description() == status.Lookup(status.Internal).Description() {
		return &httpError{status: http.StatusNotFound, err: invalid("unknown error code %q", code), hint: `use the "code" field of an error response`}
	}
	_, body := problem(status.New(code, "%s", row.Description()), &httpError{})
	delete(body, "type")
	delete(body, "detail")
	return q.writeJSON(body)
}
