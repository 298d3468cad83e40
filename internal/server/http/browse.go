package httpfront

import (
	"encoding/json"
	"strings"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// browseParams are the query parameters that set the end position of a read, reverse its order, or filter its
// records by header.
var browseParams = []param{
	{name: "to", description: "where a forward read stops: end, a time, an age or a cursor"},
	{name: "last", description: "read this many records backwards, newest first, up to 10000; from is then the lower bound"},
	{name: "before", description: "where a backward read starts: end (default), a time, an age or a cursor"},
	{name: "header", description: "return only records with this header, as name=value", repeatable: true},
	{name: "contains", description: "read backwards, and return only records whose value contains this text"},
	{name: "ignore-case", description: "compare the text of contains without regard to case"},
	{name: "ids", description: "add each record's ID to a forward read"},
}

// browseRoutes returns the routes of the operations that list, describe, browse and trim topics.
func browseRoutes() map[*api.Operation]route {
	return map[*api.Operation]route{
		api.ListTopics: {serve: (*request).listTopics, responseBodies: []any{lineOf}, query: topicListParams},
		api.DescribeTopic: {
			serve: (*request).describeTopic, responseBodies: []any{view.TopicDescription{}},
			query: []param{{name: "segments", description: "false omits the segments of the ranges"}},
		},
		api.GetRecord: {serve: (*request).getRecord, holdsData: true, responseBodies: []any{map[string]any{}}},
		api.CountRecords: {
			serve: (*request).histogram, responseBodies: []any{histogramResponse{}},
			query: []param{
				{name: "from", description: "start (default), a time or an age (90m, 7d)"},
				{name: "to", description: "end (default), a time or an age"},
				{name: "steps", description: "number of intervals, up to 200 (default: 60)"},
				{name: "by", description: "range adds the counts of each range"},
			},
		},
		api.TrimTopic: {
			serve: (*request).trimTopic, requestBodies: []any{trimRequest{}}, responseBodies: []any{jsonl.Trim{}},
			query: []param{{name: "dry-run", description: "change nothing, and return the cursor and the size of the trim"}},
		},
	}
}

// position parses a position parameter. It returns fallback if the parameter is absent.
func (q *request) position(name string, fallback api.Start) (api.Start, error) {
	if !q.query.Has(name) {
		return fallback, nil
	}
	return q.parseStart(q.query.Get(name))
}

// headerFilter returns the headers that the request's header parameters select.
func (q *request) headerFilter() (headers []record.Header, err error) {
	for _, text := range q.query["header"] {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return nil, invalid("header must be name=value, got %q", text)
		}
		headers = append(headers, record.Header{Key: name, Value: []byte(value)})
	}
	return headers, nil
}

// rejectParams returns an error if the request has one of the parameters, which do not apply to the given kind of read.
func (q *request) rejectParams(kind string, names ...string) error {
	for _, name := range names {
		if q.query.Has(name) {
			return invalid("query parameter %q does not apply to %s", name, kind)
		}
	}
	return nil
}

// pageEnd is the last JSON line in the response to a backward read.
type pageEnd struct {
	pageCursor
	AtStart   bool   `json:"at_start,omitempty"`
	End       string `json:"end"`
	Remaining uint64 `json:"remaining"`
	Scanned   int    `json:"scanned_bytes"`
	// ScannedTo is the append time of the oldest record that was examined.
	ScannedRecords uint64 `json:"scanned_records"`
	ScannedTo      string `json:"scanned_to,omitempty"`
}

// readBackward responds with the newest records of a read as JSON Lines, newest first.
func (q *request) readBackward(forward *api.FetchRequest) (err error) {
	if err := q.rejectParams("a backward read", "max", "wait", "to"); err != nil {
		return err
	}
	req := api.BackwardRequest{Topic: forward.Topic, From: forward.Start, Filter: forward.Filter}
	if req.MaxRecords, err = q.number("last", 0, maxRead); err != nil {
		return err
	}
	req.Search.Text = []byte(q.query.Get("contains"))
	if req.Search.IgnoreCase, err = q.flag("ignore-case"); err != nil {
		return err
	}
	if req.Before, err = q.position("before", api.Start{Kind: api.StartEnd}); err != nil {
		return err
	}
	release, err := q.reserveMemory(deliveryCost(api.MaxPageBytes))
	if err != nil {
		return err
	}
	defer release()
	page, err := q.session.Log().ReadBackward(q.Context(), req)
	if err != nil {
		return causeIfDone(q.Context(), err)
	}
	end, err := json.Marshal(pageEnd{
		pageCursor{"cursor", page.Cursor}, page.AtStart, page.End, page.Remaining, page.Scanned, page.ScannedRecords, jsonl.Micros(int64(page.ScannedTo)),
	})
	if err != nil {
		return status.New(status.Internal, "%w", err)
	}
	q.w.Header().Set("Content-Type", linesType)
	q.w.Header().Set("Cache-Control", "no-store")
	q.setCursorHeader(page.Cursor)
	out := newLineWriter(q.w)
	defer out.release()
	for i := range page.Items {
		if item := &page.Items[i]; item.Gap != nil {
			out.gap(item.Gap)
		} else {
			out.buf = appendStoredRecord(out.buf, &item.StoredRecord, req.Filter.Key != nil)
			out.endLine()
		}
	}
	out.buf = append(out.buf, end...)
	out.endLine()
	return out.flush()
}

func appendStoredRecord(dst []byte, r *api.StoredRecord, withVersion bool) []byte {
	version := ""
	if withVersion {
		version = r.Version
	}
	if r.Counter {
		dst = jsonl.AppendCounterRecord(dst, &r.Record, version)
	} else {
		dst = jsonl.AppendRecord(dst, &r.Record, version)
	}
	if r.Kafka != nil {
		dst = jsonl.AddKafkaPosition(dst, r.Kafka.Partition, r.Kafka.Offset)
	}
	return jsonl.AddField(jsonl.AddField(dst, "record_id", r.ID), "cursor", r.Cursor)
}

func (q *request) getRecord() error {
	release, err := q.reserveMemory(deliveryCost(readBytes))
	if err != nil {
		return err
	}
	defer release()
	r, err := q.session.Log().Record(q.Context(), q.topic, q.pathValue("id"))
	if err != nil {
		return err
	}
	q.w.Header().Set("Cache-Control", "no-store")
	return q.writeJSONBytes(append(appendStoredRecord(nil, &r, false), '\n'))
}

type histogramResponse struct {
	jsonl.Histogram
	Ranges []rangeCounts `json:"ranges,omitempty"`
}

type rangeCounts struct {
	ID     uint64   `json:"id"`
	Counts []uint64 `json:"counts"`
}

func (q *request) histogram() (err error) {
	req := api.HistogramRequest{Topic: q.topic}
	if by := q.query.Get("by"); by != "" && by != "range" {
		return invalid("by must be range, got %q", by)
	}
	if req.Steps, err = q.number("steps", 0, api.MaxHistogramSteps); err != nil {
		return err
	}
	if req.From, err = q.position("from", api.Start{}); err != nil {
		return err
	}
	if req.To, err = q.position("to", api.Start{Kind: api.StartEnd}); err != nil {
		return err
	}
	h, err := q.session.Log().Histogram(q.Context(), req)
	if err != nil {
		return err
	}
	out := histogramResponse{Histogram: jsonl.Histogram{
		From: jsonl.Time(h.From.Time()), To: jsonl.Time(h.To.Time()), Step: int64(h.Step), Counts: h.Counts,
	}}
	if q.query.Get("by") != "" {
		for _, r := range h.Ranges {
			out.Ranges = append(out.Ranges, rangeCounts{uint64(r.ID), r.Counts})
		}
	}
	return q.writeJSON(out)
}

// trimRequest is the body of a request that trims a topic.
type trimRequest struct {
	// Before is the cursor before which records are removed. In a dry run it can also be "end", a time or an
	// age.
	Before string `json:"before"`
}

func (q *request) trimTopic() error {
	var body trimRequest
	if err := q.decodeJSON(&body); err != nil {
		return err
	}
	dryRun, err := q.flag("dry-run")
	if err != nil {
		return err
	}
	if body.Before == "" {
		return invalid(`request body has no position: expected an object such as {"before":"7d"}`)
	}
	before, err := q.parseStart(body.Before)
	if err != nil {
		return err
	}
	res, err := q.session.Admin().TrimTopic(q.Context(), q.topic, before, dryRun)
	if err != nil {
		return err
	}
	return q.writeJSON(jsonl.Trim{Before: res.Before, Records: res.Records, Bytes: res.Bytes, DryRun: dryRun, Unconfirmed: res.Unconfirmed})
}
