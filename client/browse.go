package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
)

// MaxHistogramSteps is the maximum number of intervals of a [Histogram].
const MaxHistogramSteps = 200

// StoredRecord is a record with its identity in the topic.
type StoredRecord struct {
	record.Record
	// ID is the same for every reader of the record. See [Reader.RecordID].
	ID string
	// Cursor is the position just before the record. It is empty if the topic has so many ranges that it would be
	// longer than 1 KiB.
	Cursor string
	// Version can be passed to [IfVersion].
	Version string
	// Kafka is set for a record in a partition.
	Kafka *KafkaPosition
}

// KafkaPosition is where Kafka clients find a record.
type KafkaPosition struct {
	Partition int32
	Offset    int64
}

// PageItem is a gap or, if Gap is nil, a record.
type PageItem struct {
	StoredRecord
	Gap *Gap
}

// Page is the result of [Client.FetchBackward].
type Page struct {
	// Items holds the records and gaps, newest first.
	Items []PageItem
	// Cursor is the position before this page; pass it to FetchBackward to get the next, older page. End is the
	// position after this page; a forward read from it returns the newer records.
	Cursor, End string
	// AtStart reports that there is no older page. Otherwise Remaining counts the records before Cursor, regardless of
	// the filter.
	AtStart   bool
	Remaining uint64
	// ScannedBytes is the size of the data that the broker examined.
	ScannedBytes uint64
	// ScannedRecords counts the records that the broker examined, and ScannedTo is the append time of the oldest. An
	// older broker reports neither.
	ScannedRecords uint64
	ScannedTo      time.Time
}

// BackwardOption configures [Client.FetchBackward].
type BackwardOption interface{ setBackward(*backwardConfig) }

type backwardConfig struct {
	filter *quirev1.Filter
	from   From
	search valueSearch
}

func (o FilterOption) setBackward(cfg *backwardConfig) { cfg.filter = o.addTo(cfg.filter) }

type lowerBound From

func (o lowerBound) setBackward(cfg *backwardConfig) { cfg.from = From(o) }

// BackwardTo sets the position at which a backward read stops. The default is [FromStart].
func BackwardTo(at From) BackwardOption { return lowerBound(at) }

type valueSearch struct {
	text       string
	ignoreCase bool
}

func (o valueSearch) setBackward(cfg *backwardConfig) { cfg.search = o }

// BackwardContaining selects the records whose value contains text, which has at most 1,024 bytes.
func BackwardContaining(text string) BackwardOption { return valueSearch{text: text} }

// BackwardContainingFold is like [BackwardContaining], but ignores case.
func BackwardContainingFold(text string) BackwardOption { return valueSearch{text, true} }

// FetchBackward returns up to n records that precede a position, newest first. n is at most [MaxFetchRecords]. The
// ranges of the topic are merged by append time, and the records of a key are in exactly reverse order.
//
// A page ends early at about 2 MiB, or once a filter has scanned 64 MiB, so it can be empty although older records
// match. To continue, pass [FromCursor] with the page's cursor until [Page.AtStart] is set.
func (c *Client) FetchBackward(ctx context.Context, topic string, before From, n int, opts ...BackwardOption) (Page, error) {
	if n < 1 || n > MaxFetchRecords {
		return Page{}, invalid("page size must be between 1 and %d, got %d", MaxFetchRecords, n)
	}
	var cfg backwardConfig
	for _, opt := range opts {
		opt.setBackward(&cfg)
	}
	if err := checkFilter(cfg.filter); err != nil {
		return Page{}, err
	}
	req := &quirev1.ReadBackwardRequest{
		Topic: topic, From: startOf(cfg.from), Before: startOf(before), Filter: cfg.filter, MaxRecords: uint32(n),
		ValueContains: []byte(cfg.search.text), IgnoreCase: cfg.search.ignoreCase,
	}
	var resp quirev1.ReadBackwardResponse
	if err := c.request(ctx, req, &resp, "reading "+topic+" backwards"); err != nil {
		return Page{}, err
	}
	page := Page{
		Cursor: resp.Cursor, End: resp.End, AtStart: resp.AtStart, Remaining: resp.Remaining,
		ScannedBytes: resp.ScannedBytes, ScannedRecords: resp.ScannedRecords, ScannedTo: ident.Timestamp(resp.ScannedToUs).Time(),
	}
	for _, item := range resp.Items {
		page.Items = append(page.Items, PageItem{storedRecordOf(item.Record), gapOf(item.Gap)})
	}
	return page, nil
}

// Record returns the record with the given ID, as reported by a reader, a group or a queue. It fails with
// [status.RecordNotFound] if the record has been removed or belongs to another topic.
func (c *Client) Record(ctx context.Context, topic, id string) (StoredRecord, error) {
	var resp quirev1.GetRecordResponse
	err := c.request(ctx, &quirev1.GetRecordRequest{Topic: topic, Id: id}, &resp, "looking up a record of "+topic)
	if err != nil {
		return StoredRecord{}, err
	}
	return storedRecordOf(resp.Record), nil
}

// Histogram holds the number of records in consecutive intervals of append time.
type Histogram struct {
	// From and To bound the append times that the histogram covers. Counts[i] is the number of records in the
	// interval that begins at From + i*Step. No interval extends past To.
	From, To time.Time
	Step     time.Duration
	Counts   []uint64
}

// Histogram counts the records of a topic in equal intervals, without reading them. from is [FromStart] or [FromTime],
// and to is [FromEnd] or [FromTime].
func (c *Client) Histogram(ctx context.Context, topic string, from, to From, steps int) (Histogram, error) {
	if steps < 1 || steps > MaxHistogramSteps {
		return Histogram{}, invalid("a histogram must have between 1 and %d steps, got %d", MaxHistogramSteps, steps)
	}
	req := &quirev1.HistogramRequest{Topic: topic, From: startOf(from), To: startOf(to), Steps: uint32(steps)}
	var resp quirev1.HistogramResponse
	if err := c.request(ctx, req, &resp, "counting the records of "+topic); err != nil {
		return Histogram{}, err
	}
	return Histogram{
		From: time.UnixMicro(resp.FromUs).UTC(), To: time.UnixMicro(resp.ToUs).UTC(),
		Step: time.Duration(resp.StepUs) * time.Microsecond, Counts: resp.Counts,
	}, nil
}

func storedRecordOf(m *quirev1.StoredRecord) StoredRecord {
	if m == nil {
		return StoredRecord{}
	}
	r := StoredRecord{ID: m.Id, Cursor: m.Cursor, Version: m.Version, Record: record.Record{
		Key: m.Key, Value: m.Value, Deleted: m.Deleted,
		Time: time.UnixMicro(m.TimeUs).UTC(), AppendTime: ident.Timestamp(m.AppendTimeUs).Time(),
		NotBefore: ident.Timestamp(m.NotBeforeUs).Time(), Expires: ident.Timestamp(m.ExpiresUs).Time(),
	}}
	if m.Kafka != nil {
		r.Kafka = &KafkaPosition{m.Kafka.Partition, m.Kafka.Offset}
	}
	for _, h := range m.Headers {
		r.Headers = append(r.Headers, record.Header{Key: string(h.Name), Value: h.Value})
	}
	return r
}
