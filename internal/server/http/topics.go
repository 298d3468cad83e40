package httpfront

import (
	"maps"
	"net/http"

	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

func infoOf(t *api.TopicInfo) view.Topic { return view.TopicOf(api.TopicMessage(t)) }

func (q *request) describeTopic() error {
	withSegments, err := q.flag("segments")
	if err != nil {
		return err
	}
	d, err := q.session.Admin().DescribeTopic(q.Context(), q.topic)
	if err != nil {
		return err
	}
	out := view.TopicDescriptionOf(api.DescriptionMessage(&d))
	if q.query.Has("segments") && !withSegments {
		for i := range out.Ranges {
			out.Ranges[i].Segments = []view.Segment{}
		}
	}
	return q.writeJSON(out)
}

// listTopics lists the topics of the namespace in the path, or all topics if the path names none. A request with
// any parameter gets one page.
func (q *request) listTopics() error {
	if len(q.query) > 0 {
		return q.listTopicPage()
	}
	after := ""
	return list(q, func() (out []view.Topic, more bool, err error) {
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
	return q.run(&quirev1.AlterTopicRequest{Name: q.topic, Settings: &quirev1.TopicSettings{Values: fromJSONNames(c.Settings)}})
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

// run performs an administrative operation, and responds with the view of its result, or with 204 if it has none.
func (q *request) run(req wire.Message) error {
	op, err := api.OperationOf(req)
	if err != nil {
		return err
	}
	res, err := op.Do(q.Context(), q.session, req)
	if err != nil || op.View == nil {
		return q.noContent(err)
	}
	return q.writeJSON(op.View.Render(res))
}

// runNamed performs an administrative operation whose only arguments are the names in its path.
func (q *request) runNamed() error {
	return q.run(q.route.admin.FromPath(func(wildcard string) string {
		if wildcard == "topic" {
			return q.topic // includes the tenant and the namespace
		}
		return q.pathValue(wildcard)
	}))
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
	return q.run(&quirev1.SplitTopicRequest{Name: q.topic, AtKey: key})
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
