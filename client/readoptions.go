package client

import (
	"slices"
	"time"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
)

// Defaults and limits for reads.
const (
	// MaxFetchRecords and MaxFetchBytes are the default and maximum size of a fetch.
	MaxFetchRecords = 10_000
	MaxFetchBytes   = 8 << 20
	// MaxFetchWait is the maximum value of [FetchMaxWait].
	MaxFetchWait = 5 * time.Minute
	// DefaultWindowRecords and DefaultWindowBytes are the default [SubscribeWindow] of a subscription. MaxWindowRecords
	// and MaxWindowBytes are the maximum.
	DefaultWindowRecords = 10_000
	DefaultWindowBytes   = 4 << 20
	MaxWindowRecords     = 1 << 20
	MaxWindowBytes       = 16 << 20
	// MaxPendingRecords is the default and maximum value of [MaxPending].
	MaxPendingRecords = 10_000
)

// FetchOption configures [Client.Fetch].
type FetchOption interface{ setFetch(*fetchConfig) }

// ReadOption configures [Client.Read].
type ReadOption interface{ setRead(*readConfig) }

// SubscribeOption configures [Client.Subscribe].
type SubscribeOption interface{ setSubscribe(*subscribeConfig) }

type fetchConfig struct {
	filter     *quirev1.Filter
	maxRecords int
	maxBytes   int
	wait       time.Duration
	// forGroup is set for a member of a consumer group, which does not receive the records that a queue has redriven.
	forGroup bool
	// withValuesFrom requests delivery.valuesFrom.
	withValuesFrom bool
}

func (cfg *fetchConfig) check() error {
	switch {
	case cfg.maxRecords < 0 || cfg.maxRecords > MaxFetchRecords:
		return invalid("FetchMaxRecords must be between 1 and %d, got %d", MaxFetchRecords, cfg.maxRecords)
	case cfg.maxBytes < 0 || cfg.maxBytes > MaxFetchBytes:
		return invalid("FetchMaxBytes must be between 1 and %d, got %d", MaxFetchBytes, cfg.maxBytes)
	case cfg.wait < 0 || cfg.wait > MaxFetchWait:
		return invalid("FetchMaxWait must be between 0 and %v, got %v", MaxFetchWait, cfg.wait)
	}
	return checkFilter(cfg.filter)
}

type readConfig struct {
	filter *quirev1.Filter
	to     *From
	reuse  bool
}

type reuseMemory struct{}

func (reuseMemory) setRead(cfg *readConfig) { cfg.reuse = true }

// ReadReuseMemory makes a [Reader] reuse its buffers, which speeds up long reads. A record's key, value and header
// values are then valid only until the iteration continues, as with [bufio.Scanner.Bytes]. Copy any that you keep.
func ReadReuseMemory() ReadOption { return reuseMemory{} }

type upperBound From

func (o upperBound) setRead(cfg *readConfig) { cfg.to = (*From)(&o) }

// ReadTo makes a [Reader] stop at a position before the end of the topic. With [FromTime], it yields only the records
// that were appended before that time.
func ReadTo(at From) ReadOption { return upperBound(at) }

type subscribeConfig struct {
	filter       *quirev1.Filter
	records      int
	bytes        int
	overflow     Overflow
	queueRecords int
	// mirror is set for a watch that begins with the current values.
	mirror bool
}

func (cfg *subscribeConfig) check() error {
	switch {
	case cfg.records < 1 || cfg.records > MaxWindowRecords:
		return invalid("subscription window must be between 1 and %d records, got %d", MaxWindowRecords, cfg.records)
	case cfg.bytes < 1 || cfg.bytes > MaxWindowBytes:
		return invalid("subscription window must be between 1 and %d bytes, got %d", MaxWindowBytes, cfg.bytes)
	case cfg.overflow > OverflowDisconnect:
		return invalid("unknown overflow policy %d", cfg.overflow)
	case cfg.queueRecords < 0 || cfg.queueRecords > MaxPendingRecords:
		return invalid("MaxPending must be between 1 and %d records, got %d", MaxPendingRecords, cfg.queueRecords)
	}
	return checkFilter(cfg.filter)
}

func checkFilter(f *quirev1.Filter) error {
	if n := max(len(f.GetKey()), len(f.GetKeyPrefix())); n > record.MaxKey {
		return invalid("key filter must be at most %d bytes, got %d", record.MaxKey, n)
	}
	size := 0
	for _, h := range f.GetHeaders() {
		if size += len(h.Key) + len(h.Value); !utf8.ValidString(h.Key) {
			return invalid("header filter must have a UTF-8 name, got %q", h.Key)
		}
	}
	if n := len(f.GetHeaders()); n > record.MaxHeaders || size > record.MaxHeaderBytes {
		return invalid("header filters are limited to %d headers and %d bytes, got %d and %d", record.MaxHeaders, record.MaxHeaderBytes, n, size)
	}
	return nil
}

// FilterOption filters records by key or header on the broker. It can be passed to [Client.Fetch],
// [Client.FetchBackward], [Client.Read] and [Client.Subscribe].
type FilterOption struct{ filter *quirev1.Filter }

// FilterKey selects the records with exactly this key. If several key filters are given, the last one applies.
func FilterKey(key []byte) FilterOption {
	if key == nil {
		key = []byte{}
	}
	return FilterOption{&quirev1.Filter{By: &quirev1.Filter_Key{Key: key}}}
}

// FilterKeyPrefix selects the records whose keys start with prefix.
func FilterKeyPrefix(prefix []byte) FilterOption {
	if prefix == nil {
		prefix = []byte{}
	}
	return FilterOption{&quirev1.Filter{By: &quirev1.Filter_KeyPrefix{KeyPrefix: prefix}}}
}

// FilterHeader selects the records that have a header with this name and value. A record must match all header filters,
// and the key filter if there is one. A broker that is too old to apply it causes [status.NotSupported].
func FilterHeader(name string, value []byte) FilterOption {
	return FilterOption{&quirev1.Filter{Headers: []*quirev1.Header{{Key: name, Value: value}}}}
}

// addTo returns the combination of an earlier filter, which may be nil, with this one. It modifies neither.
func (o FilterOption) addTo(f *quirev1.Filter) *quirev1.Filter {
	both := &quirev1.Filter{By: o.filter.GetBy(), Headers: slices.Concat(f.GetHeaders(), o.filter.GetHeaders())}
	if len(o.filter.GetHeaders()) > 0 {
		both.By = f.GetBy()
	}
	return both
}

func (o FilterOption) setFetch(cfg *fetchConfig)         { cfg.filter = o.addTo(cfg.filter) }
func (o FilterOption) setRead(cfg *readConfig)           { cfg.filter = o.addTo(cfg.filter) }
func (o FilterOption) setSubscribe(cfg *subscribeConfig) { cfg.filter = o.addTo(cfg.filter) }

type fetchOption func(*fetchConfig)

func (o fetchOption) setFetch(cfg *fetchConfig) { o(cfg) }

// FetchMaxRecords limits the number of records in a fetch. The default and maximum is [MaxFetchRecords].
func FetchMaxRecords(n int) FetchOption {
	return fetchOption(func(cfg *fetchConfig) { cfg.maxRecords = n })
}

// FetchMaxBytes limits the size of a fetch on the wire. The default and maximum is [MaxFetchBytes]. The first record
// is returned regardless of its size. Compressed batches expand to at most 16 MiB.
func FetchMaxBytes(n int) FetchOption {
	return fetchOption(func(cfg *fetchConfig) { cfg.maxBytes = n })
}

// FetchMaxWait sets how long a fetch waits for a record if none is available. The default is 0 and the maximum is
// [MaxFetchWait]. A waiting fetch does not block the client's other requests.
func FetchMaxWait(d time.Duration) FetchOption {
	return fetchOption(func(cfg *fetchConfig) { cfg.wait = d })
}

type subscribeOption func(*subscribeConfig)

func (o subscribeOption) setSubscribe(cfg *subscribeConfig) { o(cfg) }

// SubscribeWindow sets a subscription's flow-control window: how much the broker may send ahead of what the application
// has consumed. The defaults are [DefaultWindowRecords] and [DefaultWindowBytes], and the limits are
// [MaxWindowRecords] and [MaxWindowBytes].
func SubscribeWindow(records, bytes int) SubscribeOption {
	return subscribeOption(func(cfg *subscribeConfig) { cfg.records, cfg.bytes = records, bytes })
}

// Overflow is the policy for a slow subscriber. It applies when the subscription's window is full and its
// backlog on the broker exceeds the [MaxPending] limit.
type Overflow uint8

// The overflow policies. Dropped records are always reported by a [*GapError].
const (
	// OverflowBlock drops nothing and lets the subscription fall behind.
	OverflowBlock Overflow = iota
	// OverflowDropOldest drops the oldest records of the backlog.
	OverflowDropOldest
	// OverflowDropNewest keeps the backlog and drops the records that arrive while it is full.
	OverflowDropNewest
	// OverflowDisconnect ends the subscription with [status.SlowConsumer].
	OverflowDisconnect
)

// SubscribeOverflow sets the overflow policy. The default is [OverflowBlock].
func SubscribeOverflow(o Overflow) SubscribeOption {
	return subscribeOption(func(cfg *subscribeConfig) { cfg.overflow = o })
}

// MaxPending sets the backlog, in records, above which the overflow policy applies. The default and maximum is
// [MaxPendingRecords].
func MaxPending(records int) SubscribeOption {
	return subscribeOption(func(cfg *subscribeConfig) { cfg.queueRecords = records })
}
