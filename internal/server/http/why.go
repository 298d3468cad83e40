package httpfront

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/quirelog/quire/internal/server/api"
)

// whyTimeout limits a diagnosis, whose requests could otherwise wait for an unavailable range.
const whyTimeout = 10 * time.Second

func diagnosisRoutes() []route {
	return []route{{
		method: http.MethodGet, path: topicPath + "/why", access: reads, holdsData: true, serve: (*request).why,
		responseBodies: []any{api.Diagnosis{}},
		summary:        "Diagnose why a reader, a group or a queue receives no records",
		query: append([]param{
			{name: "group", description: "the consumer group to diagnose"},
			{name: "kafka-group", description: "the Kafka consumer group to diagnose"},
			{name: "queue", description: "the queue to diagnose"},
			{name: "from", description: "position of a plain reader: start (default), end, a time, an age (90m, 7d) or a cursor"},
			prefixParam,
		}, keyParams...),
	}}
}

func (q *request) why() error {
	ctx, cancel := context.WithTimeout(q.Context(), whyTimeout)
	defer cancel()
	var d api.Diagnosis
	var err error
	switch {
	case !q.query.Has("group") && !q.query.Has("queue") && !q.query.Has("kafka-group"):
		d, err = q.whyReader(ctx)
	case len(q.query) > 1:
		err = invalid("group and queue cannot be combined with each other, a position or a filter")
	case q.query.Has("group"):
		d, err = q.session.Groups().Why(ctx, q.topic, q.query.Get("group"))
	case q.query.Has("kafka-group"):
		d, err = q.session.Groups().WhyKafka(ctx, q.topic, q.query.Get("kafka-group"))
	default:
		d, err = q.session.Queues().Why(ctx, q.topic, q.query.Get("queue"))
	}
	if err != nil {
		return err
	}
	q.w.Header().Set("Cache-Control", "no-store")
	return q.writeJSON(d)
}

func (q *request) whyReader(ctx context.Context) (d api.Diagnosis, err error) {
	from, err := q.parseStart(cmp.Or(q.query.Get("from"), "start"))
	if err != nil {
		return d, err
	}
	filter, err := q.filter()
	if err != nil {
		return d, err
	}
	release, err := q.reserveMemory(readBytes)
	if err != nil {
		return d, err
	}
	defer release()
	if filter.Key == nil && filter.Prefix == nil {
		return q.session.Log().Why(ctx, q.topic, from, nil)
	}
	return q.session.Log().Why(ctx, q.topic, from, &filter)
}
