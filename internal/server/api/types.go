package api

import (
	"time"

	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/roster"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/queue"
)

// Aliases for the types that describe topics and clusters, so that servers need not import the packages that
// define them.
type (
	// TopicInfo is the name, type and settings of a topic.
	TopicInfo = topics.TopicInfo
	// TopicDescription is a topic with its ranges and segments.
	TopicDescription = topics.TopicDescription
	// TopicType is LogTopic, CacheTopic or CounterTopic.
	TopicType = catalog.TopicType
	// ClusterStatus is one broker's view of the cluster.
	ClusterStatus = health.ClusterStatus
	// Brokers lists the client addresses of a cluster.
	Brokers = roster.Brokers
)

// The types of topic.
const (
	LogTopic     = catalog.Log
	CacheTopic   = catalog.Cache
	CounterTopic = catalog.Counter
)

// DefaultTenant is the tenant of all clients of a broker without authentication.
const DefaultTenant = catalog.DefaultTenant

// Aliases for the types that Log uses.
type (
	// AppendResult is the result of a successful append.
	AppendResult = leader.Result
	// Condition makes a write depend on the absence or the version of a key.
	Condition = keyindex.Condition
	// Rejection is an append error that tells a producer how to split the batch before retrying.
	Rejection = leader.Rejection
	// FetchRequest is a request for one Delivery.
	FetchRequest = logreader.FetchRequest
	// SubscribeRequest is a request for a Subscription.
	SubscribeRequest = logreader.SubscribeRequest
	// Mirror describes a subscriber that keeps a copy of a log's current values.
	Mirror = logreader.Mirror
	// Start is the position at which a read starts. The zero value is the beginning of the topic.
	Start = logreader.Start
	// Filter selects records by key, key prefix or headers.
	Filter = logreader.Filter
	// Delivery is the result of one fetch: a sequence of record batches as they are stored. Its bytes are
	// shared and must not be modified.
	Delivery = logreader.Delivery
	// Gap describes records that a reader has missed.
	Gap = logreader.Gap
	// GapReason is the cause of a Gap.
	GapReason = logreader.GapReason
)

// The kinds of Start, the overflow policies of a subscription, and the causes of a Gap.
const (
	StartEnd    = logreader.StartEnd
	StartTime   = logreader.StartTime
	StartCursor = logreader.StartCursor

	OverflowBlock      = logreader.OverflowBlock
	OverflowDropOldest = logreader.OverflowDropOldest
	OverflowDropNewest = logreader.OverflowDropNewest
	OverflowDisconnect = logreader.OverflowDisconnect

	GapRetention  = logreader.GapRetention
	GapOverflow   = logreader.GapOverflow
	GapLost       = logreader.GapLost
	GapCompaction = logreader.GapCompaction
	GapTrim       = logreader.GapTrim
)

// MaxWait is the longest that a fetch waits for records.
const MaxWait = logreader.MaxWait

// Aliases for the types that Keys uses.
type (
	// KeyWrite is an operation on one key.
	KeyWrite = leader.KeyWrite
	// KeyChange is the kind of a KeyWrite.
	KeyChange = leader.KeyChange
	// KeyCondition is a set of conditions of a KeyWrite.
	KeyCondition = leader.KeyCondition
	// Expiry determines when a value that is written expires.
	Expiry = keyindex.Expiry
	// TTL is a time to live in microseconds.
	TTL = keyindex.TTL
	// KeyOutcome is the result of an operation of a WriteBatch.
	KeyOutcome = leader.KeyOutcome
	// KeyLookup is the read of one key of a ReadBatch.
	KeyLookup = kv.Lookup
	// KeyResult is the result of a successful KeyWrite.
	KeyResult = kv.KeyResult
	// KeyRead is a request for the value or the sum of a key.
	KeyRead = kv.KeyRead
	// KeyValue is a key with its value or sum.
	KeyValue = kv.KeyValue
	// KeyScan is a request for a KeyPage.
	KeyScan = kv.KeyScan
	// KeyPage is a sorted part of a topic's keys.
	KeyPage = kv.KeyPage
	// Freshness is the consistency level of a KeyRead.
	Freshness = topics.Freshness
)

// The kinds of KeyWrite, its conditions and limits, and the consistency levels of reads. The kinds from KeyGet
// to KeySetRange are for use in a WriteBatch.
const (
	KeyPut    = leader.KeyPut
	KeyDelete = leader.KeyDelete
	KeyAdd    = leader.KeyAdd
	KeyTouch  = leader.KeyTouch

	KeyGet            = leader.KeyGet
	KeyIncrement      = leader.KeyIncrement
	KeyIncrementFloat = leader.KeyIncrementFloat
	KeyAppend         = leader.KeyAppend
	KeySetRange       = leader.KeySetRange

	IfExists     = leader.IfExists
	IfExpires    = leader.IfExpires
	IfPersistent = leader.IfPersistent
	IfLater      = leader.IfLater
	IfEarlier    = leader.IfEarlier

	MaxKeyOps = leader.MaxKeyOps

	ByLease  = topics.ByLease
	ByQuorum = topics.ByQuorum
	Stale    = topics.Stale
)

// The errors of operations that compute a new value.
var (
	ErrTooLong    = cache.ErrTooLong
	ErrNotInteger = cache.ErrNotInteger
	ErrNotFloat   = cache.ErrNotFloat
	ErrOverflow   = cache.ErrOverflow
	ErrNotFinite  = cache.ErrNotFinite
)

// TTLOf converts a duration.
func TTLOf(d time.Duration) TTL { return keyindex.TTLOf(d) }

// ParseInteger parses a decimal integer as KeyIncrement does.
func ParseInteger(b []byte) (int64, bool) { return cache.ParseInteger(b) }

// ParseTopicType parses the name of a topic type. The default is a log.
func ParseTopicType(name string) (TopicType, error) {
	if name == "" {
		return LogTopic, nil
	}
	return catalog.ParseTopicType(name)
}

// ParseDuration parses a duration in the syntax of settings, such as 90s or 7d.
func ParseDuration(text string) (time.Duration, error) { return catalog.ParseDuration(text) }

// StartOf converts the start position of a native request.
func StartOf(m *quirev1.Start) Start { return logreader.StartOf(m) }

// IsVersion reports whether text is a well-formed version of a key.
func IsVersion(text string) bool {
	_, err := keyindex.ParseVersion(text)
	return text != "" && err == nil
}

// VersionOf returns the version that a key had after the given record was written to it.
func VersionOf(h *batch.Header, v *batch.View) string { return keyindex.VersionOf(h, v).String() }

// RecordID returns the stable ID of a record in a Delivery. The start argument is the decoded cursor
// Delivery.Start. The entry argument, which Delivery.Each passes with the record, is the index of the record's
// range in that cursor.
func RecordID(start *cursors.Cursor, entry int, v *batch.View) string {
	at := keyindex.Place{Range: start.Entries[entry].Place.Range, Offset: v.Offset}
	return queue.RecordID(start.Topic, at, v.AppendTime)
}
