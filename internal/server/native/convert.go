package native

import (
	"math"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func positions(list []ident.Position) []uint64 {
	var out []uint64
	for _, p := range list {
		out = append(out, uint64(p))
	}
	return out
}

func filterOf(m *quirev1.Filter) (f api.Filter) {
	// An empty key or prefix is a valid filter, so it must not become nil.
	switch by := m.GetBy().(type) {
	case *quirev1.Filter_Key:
		f.Key = append([]byte{}, by.Key...)
	case *quirev1.Filter_KeyPrefix:
		f.Prefix = append([]byte{}, by.KeyPrefix...)
	}
	for _, h := range m.GetHeaders() {
		f.Headers = append(f.Headers, record.Header{Key: h.Key, Value: h.Value})
	}
	return f
}

// readerFilterOf returns the filter of a fetch or a subscription.
func readerFilterOf(m *quirev1.Filter, forGroup bool) api.Filter {
	f := filterOf(m)
	f.OmitRedriven = forGroup
	return f
}

func fetchRequest(m *quirev1.FetchRequest) api.FetchRequest {
	return api.FetchRequest{
		Topic:      m.Topic,
		Start:      api.StartOf(m.Start),
		Filter:     readerFilterOf(m.Filter, m.ForGroup),
		MaxRecords: bounded(m.MaxRecords),
		MaxBytes:   bounded(m.MaxBytes),
		Wait:       min(time.Duration(m.WaitMs)*time.Millisecond, api.MaxWait),
	}
}

func subscribeRequest(m *quirev1.SubscribeRequest) (api.SubscribeRequest, error) {
	req := api.SubscribeRequest{
		Topic:        m.Topic,
		Start:        api.StartOf(m.Start),
		Filter:       readerFilterOf(m.Filter, m.ForGroup),
		QueueRecords: bounded(m.QueueRecords),
		Mirror:       api.Mirror{From: m.ValuesFrom},
	}
	switch m.Overflow {
	case quirev1.Overflow_OVERFLOW_UNSPECIFIED, quirev1.Overflow_OVERFLOW_BLOCK:
		req.Overflow = api.OverflowBlock
	case quirev1.Overflow_OVERFLOW_DROP_OLDEST:
		req.Overflow = api.OverflowDropOldest
	case quirev1.Overflow_OVERFLOW_DROP_NEWEST:
		req.Overflow = api.OverflowDropNewest
	case quirev1.Overflow_OVERFLOW_DISCONNECT:
		req.Overflow = api.OverflowDisconnect
	default:
		return req, status.New(status.InvalidArgument, "unknown overflow policy %d", m.Overflow)
	}
	return req, nil
}

// bounded converts n to an int without overflowing on 32-bit platforms. The broker applies lower limits.
func bounded(n uint32) int { return int(min(n, math.MaxInt32)) }

// delivery converts fetched records to a protocol message and the batches that form its payload.
func delivery(d *api.Delivery) (*quirev1.Delivery, [][]byte) {
	m := &quirev1.Delivery{Start: d.Start, Cursor: d.Cursor, AtEnd: d.AtEnd}
	if d.Gap != nil {
		m.Gap = gapMessage(d.Gap)
	}
	if len(d.Slices) == 0 {
		return m, nil
	}
	slices := make([]quirev1.Slice, len(d.Slices))
	m.Slices = make([]*quirev1.Slice, len(d.Slices))
	batches := make([][]byte, len(d.Slices))
	for i := range d.Slices {
		from, to := &d.Slices[i], &slices[i]
		to.Size, to.Entry = uint32(len(from.Batch)), uint32(from.Entry)
		to.Skip, to.Take = uint32(from.Skip), uint32(from.Take)
		m.Slices[i], batches[i] = to, from.Batch
	}
	return m, batches
}

// sliceCost approximates the memory that a response needs to refer to one batch, excluding the batch's own
// bytes.
const sliceCost = 128

// deliverySize estimates the memory that d occupies until it is written.
func deliverySize(d *api.Delivery) int64 {
	n := int64(len(d.Start) + len(d.Cursor) + sliceCost)
	for _, s := range d.Slices {
		n += int64(len(s.Batch)) + sliceCost
	}
	return n
}

func gapMessage(g *api.Gap) *quirev1.Gap {
	return &quirev1.Gap{Reason: gapReason(g.Reason), Records: g.Records, Known: g.Known}
}

func gapReason(r api.GapReason) quirev1.GapReason {
	switch r {
	case api.GapRetention:
		return quirev1.GapReason_GAP_REASON_RETENTION
	case api.GapOverflow:
		return quirev1.GapReason_GAP_REASON_OVERFLOW
	case api.GapLost:
		return quirev1.GapReason_GAP_REASON_LOST
	case api.GapCompaction:
		return quirev1.GapReason_GAP_REASON_COMPACTION
	case api.GapTrim:
		return quirev1.GapReason_GAP_REASON_TRIM
	}
	return quirev1.GapReason_GAP_REASON_UNSPECIFIED
}
