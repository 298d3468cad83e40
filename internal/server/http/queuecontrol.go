package httpfront

import (
	"net/http"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

var (
	dryRunParam = param{name: "dry-run", description: "change nothing, and return how many records would be skipped and repeated"}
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
			summary: "List the leased or delayed records of a queue without claiming them",
			query:   append([]param{{name: "state", description: "leased or delayed"}}, pageParams...),
		},
		{
			method: http.MethodGet, path: deadLettersPath + "/reasons", access: reads, serve: (*request).deadReasons, responseBodies: []any{reasonPage{}},
			summary: "Count the dead letters of a queue by reason", query: pageParams[1:],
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

// peek responds with one page of a queue's leased or delayed records.
func (q *request) peek() error {
	most, err := q.number("max", 100, maxClaim)
	if err != nil {
		return err
	}
	state := q.query.Get("state")
	if state != "leased" && state != "delayed" {
		return invalid("state must be leased or delayed, got %q", state)
	}
	release, err := q.reserveMemory(5 * peekBytes) // the last page may have four times as much
	if err != nil {
		return err
	}
	defer release()
	var records []*quirev1.PeekedRecord
	next := q.query.Get("from")
	// A sharded queue ends a page at each shard boundary, so combine pages until the response is full.
	for size := 0; ; {
		page, err := q.session.Queues().Peek(q.Context(), &quirev1.PeekQueueRequest{
			Topic: q.topic, Queue: q.pathValue("queue"), Delayed: state == "delayed", After: next, Limit: uint32(most - len(records)),
		})
		if err != nil {
			return err
		}
		records, next, size = append(records, page.Records...), page.Next, size+page.SizeVT()
		if next == "" || len(records) >= most || size > peekBytes {
			return q.writePeeked(records, next)
		}
	}
}

// peekBytes is the approximate size limit of a response that lists leased or delayed records.
const peekBytes = 1 << 20

func (q *request) writePeeked(records []*quirev1.PeekedRecord, next string) error {
	q.w.Header().Set("Content-Type", linesType)
	if next != "" {
		q.setCursorHeader(next)
	}
	out := newLineWriter(q.w)
	defer out.release()
	for _, p := range records {
		rec := recordOf(p.Record)
		out.buf = jsonl.AppendPeeked(out.buf, &jsonl.Peeked{
			ID: p.Record.Id, Attempt: int(p.Record.Attempt), Until: time.UnixMicro(p.UntilUs), Consumer: p.Consumer, Record: &rec, Counter: p.Record.Counter,
			Unreadable: p.Unreadable,
		})
		out.endLine()
	}
	if next != "" {
		out.cursor(next, false)
	}
	return out.flush()
}
