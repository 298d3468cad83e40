package api

import (
	"context"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire"
)

// Aliases for the types that browse and trim a topic.
type (
	// BackwardRequest is a request to read a page of records, newest first.
	BackwardRequest = logreader.BackwardRequest
	// Page is the result of a backward read: records, newest first, and notices of any records that are missing
	// between them.
	Page = logreader.Page
	// StoredRecord is a record with its ID and position.
	StoredRecord = logreader.StoredRecord
	// HistogramRequest is a request for a Histogram.
	HistogramRequest = logreader.HistogramRequest
	// Histogram counts records by append time.
	Histogram = logreader.Histogram
	// TrimResult describes a trim or its preview.
	TrimResult = topics.TrimResult
)

// Limits of a Page and a Histogram.
const (
	MaxPageBytes      = logreader.MaxPageBytes
	MaxHistogramSteps = logreader.MaxHistogramSteps
)

// The entries of Operations that browse and trim a topic. ReadBackward shares the HTTP route of a forward read.
var (
	ReadBackward = &Operation{Permission: MayRead, Frame: wire.TypeReadBackwardRequest}
	GetRecord    = &Operation{
		Permission: MayRead, Frame: wire.TypeGetRecordRequest,
		Route: "GET /v1/topics/{topic}/records/{id}", Summary: "Get a record by its ID",
	}
	CountRecords = &Operation{
		Permission: MayRead, Frame: wire.TypeHistogramRequest,
		Route: "GET /v1/topics/{topic}/histogram", Summary: "Count the records in equal intervals of append time",
	}
	TrimTopic = &Operation{
		Permission: MayManage, Audit: "trim topic", Frame: wire.TypeTrimTopicRequest,
		Route: "POST /v1/topics/{topic}/trim", Summary: "Remove the records before a cursor, or preview a trim at any position",
	}
	previewTrim = &Operation{Permission: TrimTopic.Permission}
)

// open checks the client's permission and quota for a read, and returns a reader for the topic's log.
func (l Log) open(ctx context.Context, op *Operation, topic string) (*logreader.Browser, error) {
	if err := l.s.begin(ctx, op.Permission, Read, &topic); err != nil {
		return nil, err
	}
	t, err := l.s.openTopic(ctx, topic)
	if err != nil {
		return nil, err
	}
	return t.Log().Browser(), nil
}

// openTopic looks up a topic. The name must already be qualified with the client's tenant.
func (s *Session) openTopic(ctx context.Context, topic string) (*topics.Topic, error) {
	if s.login.ReadsAudit(topic) {
		return s.backend.Reader.AuditTopic(ctx)
	}
	return s.backend.Reader.Lookup(topic)
}

// ReadBackward returns the newest records between two positions, newest first.
func (l Log) ReadBackward(ctx context.Context, req BackwardRequest) (Page, error) {
	browser, err := l.open(ctx, ReadBackward, req.Topic)
	if err != nil {
		return Page{}, err
	}
	page, err := browser.ReadBackward(ctx, req)
	l.s.meter.CountRead(page.Bytes)
	return page, l.s.redactCursorError(err)
}

// Record returns the record with the given ID.
func (l Log) Record(ctx context.Context, topic, id string) (StoredRecord, error) {
	browser, err := l.open(ctx, GetRecord, topic)
	if err != nil {
		return StoredRecord{}, err
	}
	r, err := browser.Record(ctx, id)
	if err == nil {
		l.s.meter.CountRead(r.Size())
	}
	return r, err
}

// Histogram counts a topic's records by append time.
func (l Log) Histogram(ctx context.Context, req HistogramRequest) (Histogram, error) {
	browser, err := l.open(ctx, CountRecords, req.Topic)
	if err != nil {
		return Histogram{}, err
	}
	return browser.Histogram(ctx, req, l.s.backend.State.Now())
}

// TrimTopic removes the records before a cursor. A dry run accepts any position, returns the cursor for it, and is not
// audited.
func (a Admin) TrimTopic(ctx context.Context, name string, before Start, dryRun bool) (res TrimResult, err error) {
	op, trim := TrimTopic, (*topics.Topic).Trim
	if dryRun {
		op, trim = previewTrim, (*topics.Topic).PlanTrim
	}
	err = a.s.perform(op, &name, func() error {
		t, err := a.s.backend.Reader.Lookup(name)
		if err == nil {
			res, err = trim(t, ctx, before)
		}
		return err
	})
	return res, a.s.redactCursorError(err)
}
