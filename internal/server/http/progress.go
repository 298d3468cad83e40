package httpfront

import (
	"net/http"

	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

const kafkaGroupPath = topicPath + "/kafka-groups/{group}"

// progressRoutes returns the routes for the history of groups and queues, and for the offsets of Kafka groups.
func progressRoutes() []route {
	history := func(path, what string, kafka bool) route {
		return route{
			method: http.MethodGet, path: path + "/history", access: reads, serve: func(q *request) error { return q.history(kafka) },
			responseBodies: []any{view.History{}}, summary: "Get the backlog of a " + what + " during the last hour",
		}
	}
	return []route{
		history(queuePath, "queue", false),
		history(groupPath, "group", false),
		history(kafkaGroupPath, "Kafka consumer group", true),
		{
			method: http.MethodGet, path: kafkaGroupPath, access: reads, serve: (*request).describeKafkaGroup,
			responseBodies: []any{view.Group{}}, summary: "Describe the progress of a Kafka consumer group in a topic, by partition",
		},
		{
			method: http.MethodPost, path: kafkaGroupPath + "/reset", access: writes, serve: (*request).resetKafkaGroup, query: []param{dryRunParam},
			requestBodies: []any{kafkaResetRequest{}}, responseBodies: []any{view.KafkaReset{}},
			summary: "Reset the offsets of a Kafka consumer group that has no members",
		},
	}
}

func (q *request) history(kafka bool) error {
	req := &quirev1.ReaderHistoryRequest{Topic: q.topic, Group: q.pathValue("group"), Queue: q.pathValue("queue"), Kafka: kafka}
	res, err := q.session.ReaderHistory(q.Context(), req)
	if err != nil {
		return err
	}
	return q.writeJSON(view.HistoryOf(res, req.Queue != ""))
}

// kafkaResetRequest is the body of a request that resets a Kafka group. It has either To or Offset.
type kafkaResetRequest struct {
	// To is start, end, a time or an age.
	To     string `json:"to,omitempty"`
	Offset *int64 `json:"offset,omitempty"`
	// Partitions selects some partitions. The default is all.
	Partitions []int32 `json:"partitions,omitempty"`
}

func (q *request) resetKafkaGroup() (err error) {
	var body kafkaResetRequest
	if err := q.decodeJSON(&body); err != nil {
		return err
	}
	if (body.To == "") == (body.Offset == nil) {
		return invalid(`give either "to", which is start, end or a time, or "offset"`)
	}
	if body.Partitions != nil && len(body.Partitions) == 0 {
		return invalid(`field "partitions" must not be empty: omit it to reset all partitions`)
	}
	req := &quirev1.ResetKafkaGroupRequest{Topic: q.topic, Group: q.pathValue("group"), Offset: body.Offset, Partitions: body.Partitions}
	if req.Start, err = q.parseGroupStart(body.To); err != nil {
		return err
	}
	if req.DryRun, err = q.flag("dry-run"); err != nil {
		return err
	}
	res, err := q.session.Groups().ResetKafka(q.Context(), req)
	if err != nil {
		return err
	}
	return q.writeJSON(view.KafkaResetOf(res))
}
