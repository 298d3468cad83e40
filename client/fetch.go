package client

import (
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
)

// FetchResult is the result of [Client.Fetch].
type FetchResult struct {
	// Records holds the records in order. With a filter, it may be empty even though the end was not reached.
	Records []record.Record
	// Cursor is the position after the last record.
	Cursor string
	// Gap, if non-nil, describes records missing before the first record.
	Gap *Gap
	// AtEnd reports that Cursor is past every record that was acknowledged
	// before the call. It is false if the broker could not confirm that.
	AtEnd bool
	// Version is the version of the last record, or empty if there are no records. For a fetch of a single
	// [FilterKey], it can be passed to [IfVersion].
	Version string
}

// Fetch reads the next records of a topic in a single request. To continue, call it again with [FromCursor] and
// the cursor of the result. Fetch retries if the connection fails.
func (c *Client) Fetch(ctx context.Context, topic string, from From, opts ...FetchOption) (FetchResult, error) {
	var cfg fetchConfig
	for _, opt := range opts {
		opt.setFetch(&cfg)
	}
	if err := cfg.check(); err != nil {
		return FetchResult{}, err
	}
	d, err := c.fetch(ctx, topic, from, cfg)
	if err != nil {
		return FetchResult{}, err
	}
	recs, last, err := d.all(topic)
	if err != nil {
		return FetchResult{}, err
	}
	return FetchResult{Records: recs, Cursor: d.cursor, Gap: d.gap, AtEnd: d.atEnd, Version: versionAt(last)}, nil
}

func (c *Client) fetch(ctx context.Context, topic string, from From, cfg fetchConfig) (delivery, error) {
	var resp quirev1.Delivery
	payload, err := c.do(ctx, fetchCall(topic, from, cfg, &resp))
	if err != nil {
		return delivery{}, err
	}
	return deliveryOf(&resp, payload)
}

// errEndUnknown means that a broker responds, but cannot reach the leaders that know where the topic ends.
var errEndUnknown = errors.New("the end of the topic is unknown")

// endTimeout is how long the client retries a rejected request for the end position of a topic, if the read can
// start without that position.
const endTimeout = time.Second

// fetchEnd asks the broker for the end position of a topic, which it returns as a delivery without records. If
// optional is true, it returns errEndUnknown instead of waiting through an outage.
func (c *Client) fetchEnd(ctx context.Context, topic string, optional bool) (delivery, error) {
	var resp quirev1.Delivery
	call := fetchCall(topic, FromEnd(), fetchConfig{maxRecords: 1, maxBytes: 1}, &resp)
	if optional {
		call.unavailable = func(waited time.Duration) error {
			if waited < endTimeout {
				return nil
			}
			return errEndUnknown
		}
	}
	payload, err := c.do(ctx, call)
	if err != nil {
		return delivery{}, err
	}
	return deliveryOf(&resp, payload)
}

func fetchCall(topic string, from From, cfg fetchConfig, resp *quirev1.Delivery) call {
	return newCall(&quirev1.FetchRequest{
		Topic:          topic,
		Start:          startOf(from),
		Filter:         cfg.filter,
		MaxRecords:     uint32(cfg.maxRecords),
		MaxBytes:       uint32(cfg.maxBytes),
		WaitMs:         uint32((cfg.wait + time.Millisecond - 1) / time.Millisecond),
		ForGroup:       cfg.forGroup,
		WithValuesFrom: cfg.withValuesFrom,
	}, resp, "fetching from "+topic)
}

// all returns the delivery's records and the position (epoch and offset) just after the last one.
func (d *delivery) all(topic string) (recs []record.Record, last cursors.Step, err error) {
	if d.records == 0 {
		return nil, last, nil
	}
	recs = make([]record.Record, 0, d.records)
	w := walker{topic: topic}
	w.reset(d)
	for {
		ok, err := w.next()
		if err != nil || !ok {
			return recs, last, err
		}
		recs, last = append(recs, w.rec), w.at.step
	}
}

func startOf(f From) *quirev1.Start {
	switch f.kind {
	case fromEnd:
		return &quirev1.Start{At: &quirev1.Start_End{End: true}}
	case fromTime:
		return &quirev1.Start{At: &quirev1.Start_TimeUs{TimeUs: int64(ident.TimestampOf(f.time))}}
	case fromCursor:
		return &quirev1.Start{At: &quirev1.Start_Cursor{Cursor: f.cursor}}
	default:
		return &quirev1.Start{At: &quirev1.Start_Beginning{Beginning: true}}
	}
}
