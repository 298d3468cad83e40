package httpfront

import (
	"cmp"
	"maps"
	"net/http"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/server/api"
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

func infoOf(t *api.TopicInfo) topicInfo {
	return topicInfo{t.Name, t.Type.String(), t.ID.String(), jsonl.Time(t.Created.Time()), toJSONNames(t.Settings.Values())}
}

// topicDetail is the operator's view of a topic, as in `quire topic describe --json`.
type topicDetail struct {
	topicInfo
	Records uint64         `json:"records"`
	Bytes   uint64         `json:"bytes"`
	Keys    *usage         `json:"key_usage,omitempty"`
	Tiering *jsonl.Tiering `json:"tiering,omitempty"`
	Ranges  []jsonl.Range  `json:"ranges"`
}

type usage struct {
	Live        uint64 `json:"live_bytes"`
	Dead        uint64 `json:"dead_bytes"`
	Reclaimable uint64 `json:"reclaimable_bytes"`
}

func (q *request) describeTopic() error {
	withSegments, err := q.flag("segments")
	if err != nil {
		return err
	}
	d, err := q.session.Admin().DescribeTopic(q.Context(), q.topic)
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
		row.SetHistory(r.Leader, r.Origin, r.Created.Time(), r.Ended.Time())
		for _, s := range r.Segments {
			row.Segments = append(row.Segments, jsonl.Segment{
				ID: uint64(s.ID), Epoch: uint64(s.Epoch), Start: uint64(s.Start), End: uint64(s.End), Sealed: s.Sealed, Bytes: s.Bytes,
				Nodes: append([]string{}, s.Nodes...), InBucket: s.InBucket, Released: s.Released,
			})
		}
		out.Ranges = append(out.Ranges, row)
	}
	out.Tiering = jsonl.TieringOf(d.Settings.Values(), out.Ranges)
	if q.query.Has("segments") && !withSegments {
		for i := range out.Ranges {
			out.Ranges[i].Segments = []jsonl.Segment{}
		}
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

// listTopics lists the topics of the namespace in the path, or all topics if the path names none. A request with
// any parameter gets one page.
func (q *request) listTopics() error {
	if len(q.query) > 0 {
		return q.listTopicPage()
	}
	after := ""
	return list(q, func() (out []topicInfo, more bool, err error) {
		page, more, err := q.session.Admin().ListTopics(q.Context(), false, after, 0)
		for i := range page {
			if after = page[i].Name; api.InNamespace(&page[i], q.scope) {
				out = append(out, infoOf(&page[i]))
			}
		}
		return out, more && len(page) > 0, err
	})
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
	typ, err := api.ParseTopicType(c.Type)
	if err != nil {
		return err
	}
	// If-Match requires the topic to exist already, so only verify it instead of creating it.
	if q.conditions.match.present {
		return q.confirmTopic(typ, fromJSONNames(c.Settings))
	}
	t, err := q.session.Admin().CreateTopic(q.Context(), q.topic, typ, fromJSONNames(c.Settings))
	switch {
	case status.CodeOf(err) == status.TopicExists && !q.conditions.hold(true, ""):
		return preconditionFailed()
	case err == nil:
		q.w.Header().Set("Content-Type", "application/json")
		q.w.WriteHeader(http.StatusCreated)
	case status.CodeOf(err) != status.TopicExists || !q.topicMatches(typ, fromJSONNames(c.Settings)):
		return err
	default:
		d, err := q.session.Admin().DescribeTopic(q.Context(), q.topic)
		if err != nil {
			return err
		}
		t = d.TopicInfo
	}
	return q.writeJSON(infoOf(&t))
}

// confirmTopic handles a PUT with If-Match. It succeeds if the topic exists with the requested type and settings.
func (q *request) confirmTopic(typ api.TopicType, settings map[string]string) error {
	d, err := q.session.Admin().DescribeTopic(q.Context(), q.topic)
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
func (q *request) topicMatches(typ api.TopicType, settings map[string]string) bool {
	t, err := q.lookup(api.MayDescribe)
	if err != nil || t.Type != typ {
		return false
	}
	asked, err := t.Settings.With(settings)
	return err == nil && maps.Equal(asked.Values(), t.Settings.Values())
}

func (q *request) alterTopic() error {
	var c settingChanges
	if err := q.decodeJSON(&c); err != nil {
		return err
	}
	if len(c.Settings) == 0 {
		return invalid(`request body has no settings: expected an object such as {"settings":{"retention-age":"7d"}}`)
	}
	t, err := q.session.Admin().AlterTopic(q.Context(), q.topic, fromJSONNames(c.Settings))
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
	return q.runNamed()
}

// run performs the route's administrative operation.
func (q *request) run(c api.Command) error {
	return q.noContent(q.session.Admin().Run(q.Context(), q.route.admin, c))
}

// runNamed performs an administrative operation whose only arguments are the names in its path.
func (q *request) runNamed() error {
	return q.run(api.Command{Target: cmp.Or(q.topic, q.pathValue("node")), Group: q.pathValue("group"), Queue: q.pathValue("queue")})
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
	return q.run(api.Command{Target: q.topic, Key: key})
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
