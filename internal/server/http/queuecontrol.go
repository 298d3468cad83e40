package httpfront

import (
	"net/http"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

var (
	dryRunParam = param{name: "dry-run", description: "change nothing, and return how many records would be skipped and repeated"}
	reasonParam = param{name: "reason", description: "list only the jobs whose last error has exactly this reason"}
	pageParams  = []param{
		{name: "max", description: "maximum number of entries, up to 1000 (default: 100)"},
		{name: "from", description: "cursor from the previous page"},
	}
)

// inspectionRoutes returns the routes that show groups and queues to an operator.
func inspectionRoutes() []route {
	return []route{
		{
			method: http.MethodGet, path: "/v1/readers", access: reads, serve: (*request).listReaderLag, responseBodies: []any{readerPage{}},
			summary: "List the groups and queues of all topics with their lag",
			query: append([]param{
				{name: "kind", description: "group, queue or kafka-group, or several with commas (default: all)"},
				{name: "topic", description: "list only the groups and queues of this topic"},
				{name: "search", description: "list only those whose name or topic contains this text, without regard to case"},
				{name: "names-only", description: "do not measure the groups and queues; their figures are then 0"},
			}, pageParams...),
		},
		{
			method: http.MethodGet, path: "/v1/settings", access: reads, serve: (*request).describeSettings, responseBodies: []any{settingsReference{}},
			summary: "Describe the settings of topics and queues",
		},
		{
			method: http.MethodGet, path: queuePath + "/records", access: reads, serve: (*request).peek, responseBodies: []any{lineOf},
			summary: "List the jobs of a queue as /jobs does, but with retrying ones among the delayed",
			query:   append([]param{{name: "state", description: "as for /jobs, but delayed includes retrying jobs and omits unread ones"}, reasonParam}, pageParams...),
		},
		{
			method: http.MethodGet, path: queuePath + "/jobs", access: reads, serve: (*request).listJobs, responseBodies: []any{lineOf},
			summary: "List the jobs of a queue that are in one state, without claiming them",
			query:   append([]param{{name: "state", description: "ready, leased, delayed, retrying or blocked"}, reasonParam}, pageParams...),
		},
		{
			method: http.MethodGet, path: deadLettersPath + "/reasons", access: reads, serve: (*request).deadReasons, responseBodies: []any{reasonPage{}},
			summary: "Count the dead letters of a queue by reason", query: pageParams[1:],
		},
		{
			method: http.MethodGet, path: queuePath + "/retries/reasons", access: reads, serve: (*request).retryReasons, responseBodies: []any{reasonPage{}},
			summary: "Count the retrying jobs of a queue by the reason of their last error", query: pageParams[1:],
		},
	}
}

// resetRoutes returns the handlers of the operations that move a consumer group or queue to another position in
// its topic.
func resetRoutes() map[*api.Operation]route {
	dryRun := []param{dryRunParam}
	return map[*api.Operation]route{
		api.PurgeQueue: {serve: (*request).purgeQueue, query: dryRun},
		api.ResetQueue: {serve: (*request).resetQueue, query: dryRun, requestBodies: []any{resetRequest{}}},
		api.ResetGroup: {serve: (*request).resetGroup, query: dryRun, requestBodies: []any{resetRequest{}}, responseBodies: []any{groupReset{}}},
	}
}

// groupReset documents the response to a reset of a group: its new cursor or, for a dry run, a view.ResetEffect.
type groupReset struct {
	Cursor    string `json:"cursor,omitempty"`
	Skipped   uint64 `json:"skipped,omitempty"`
	Repeated  uint64 `json:"repeated,omitempty"`
	Leased    uint64 `json:"leased,omitempty"`
	Estimated bool   `json:"estimated,omitempty"`
	Created   bool   `json:"created,omitempty"`
}

// resetTarget decodes the position in the body of a reset request.
func (q *request) resetTarget() (*quirev1.Start, error) {
	var p resetRequest
	if err := q.decodeJSON(&p); err != nil {
		return nil, err
	}
	if p.To == "" {
		return nil, invalid(`field "to" is required: use start, end, a time or a cursor`)
	}
	return q.parseGroupStart(p.To)
}

func (q *request) purgeQueue() error {
	// A purge takes no body fields. Reject any, so that a dry-run option sent in the body by mistake does not cause
	// a real purge.
	if err := q.decodeJSON(&struct{}{}); err != nil {
		return err
	}
	return q.moveQueue(&quirev1.Start{At: &quirev1.Start_End{End: true}}, true)
}

func (q *request) resetQueue() error {
	to, err := q.resetTarget()
	if err != nil {
		return err
	}
	return q.moveQueue(to, false)
}

// moveQueue purges or resets a queue. Requests to one route with the same Idempotency-Key take effect once.
func (q *request) moveQueue(to *quirev1.Start, purge bool) error {
	dryRun, err := q.flag("dry-run")
	if err != nil {
		return err
	}
	if dryRun {
		return q.run(&quirev1.PreviewResetRequest{Topic: q.topic, Queue: q.pathValue("queue"), Start: to, Purge: purge})
	}
	req := &quirev1.ResetQueueRequest{Topic: q.topic, Queue: q.pathValue("queue"), Start: to, Purge: purge}
	identity, err := q.idempotency()
	if err != nil {
		return err
	}
	if identity.MessageID != "" {
		req.Id = xxh3.HashString(q.route.path+"\x00"+identity.MessageID) | 1
	}
	return q.run(req)
}
