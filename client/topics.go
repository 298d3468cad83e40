package client

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// The types of topics.
const (
	// TopicLog keeps every record until retention removes it.
	TopicLog = "log"
	// TopicCache keeps the latest value of each key. See [Cache].
	TopicCache = "cache"
	// TopicCounter keeps a running sum for each key. See [Counter].
	TopicCounter = "counter"
)

// TopicConfig configures a new topic. The zero value is a durable log with the broker's default settings.
type TopicConfig struct {
	// Type is [TopicLog], [TopicCache] or [TopicCounter]. Empty means TopicLog.
	Type string
	// Settings maps setting names to values, for example "retention-age" to "168h". Omitted settings use their
	// defaults. [TopicSettings] builds the map from typed values.
	Settings map[string]string
}

// Topic holds the metadata of a topic.
type Topic struct {
	Name string
	Type string
	// Settings holds all of the topic's settings.
	Settings map[string]string
	Created  time.Time
	// ID distinguishes this topic from earlier topics with the same name.
	ID string
}

// TopicDescription is a detailed view of a topic, intended for operators.
type TopicDescription struct {
	Topic
	Ranges []RangeInfo
	// Keys is the space usage of a cache or counter topic. It is nil for other topics, or if the leaders did
	// not respond.
	Keys *KeyUsage
}

// KeyUsage estimates the space usage of a cache or counter topic, in bytes.
type KeyUsage struct {
	// Live is the size of the records that are still needed, and Dead the size of the obsolete ones.
	// Reclaimable is the part of Dead that lies in sealed segments, where compaction can remove it.
	Live, Dead, Reclaimable uint64
}

// RangeInfo describes a range: a part of a topic's keyspace with its own log. It is intended for operators, and
// is not needed to read or write.
type RangeInfo struct {
	ID uint64
	// First and Last are the inclusive bounds of the hash range.
	First, Last uint64
	Epoch       uint64
	// Start and End delimit the readable offsets. End is exclusive.
	Start, End uint64
	// Records is the number of records written. It excludes copies made by compaction, so a cache can have
	// values but no records.
	Records  uint64
	Bytes    uint64
	Segments []SegmentInfo
	// Parents lists the range that this one was split from, or the two that it was merged from. Children lists
	// its successors. A range with children accepts no more writes.
	Parents, Children []uint64
	// ByLoad indicates that the range's lower boundary comes from an automatic split under write load.
	ByLoad bool
	// Rate is the write rate in bytes per second. HotKey is non-nil if one key accounts for so much of it that
	// a split would not help, and HotPercent is that key's share.
	Rate       uint64
	HotKey     []byte
	HotPercent int
	// Leader names the node that leads an active range. Origin is "created", "split", "load-split" or "merge". Created
	// and Ended are the approximate times at which the range was created and replaced. Older brokers report none of
	// these.
	Leader, Origin string
	Created, Ended time.Time
	// Partition is the Kafka partition whose records the range holds, or nil. A partition has several ranges once it has been
	// split for a new one. Older brokers do not report it.
	Partition *uint32
}

// SegmentInfo describes a segment, one file of a range's log.
type SegmentInfo struct {
	ID         uint64
	Epoch      uint64
	Start, End uint64
	Sealed     bool
	Bytes      uint64
	// Nodes lists the nodes known to hold a complete replica.
	Nodes []string
	// InBucket indicates that the bucket has a verified copy of the segment. Released indicates that the segment is
	// stored only in the bucket.
	InBucket, Released bool
}

// Records returns the total number of records in all ranges.
func (d *TopicDescription) Records() (n uint64) {
	for i := range d.Ranges {
		n += d.Ranges[i].Records
	}
	return n
}

// Bytes returns the total size of all ranges.
func (d *TopicDescription) Bytes() (n uint64) {
	for i := range d.Ranges {
		n += d.Ranges[i].Bytes
	}
	return n
}

// CreateTopic creates a topic. If the connection fails during the call, the outcome may be unknown.
func (a *Admin) CreateTopic(ctx context.Context, name string, cfg TopicConfig) (Topic, error) {
	return a.createTopic(ctx, name, cfg, false)
}

// CreateRestoredTopic is like [Admin.CreateTopic] for a topic that will receive a copy of another cluster's topic. The
// new topic does not issue the key versions that its original has issued. A cluster below feature level 9 creates an
// ordinary topic.
func (a *Admin) CreateRestoredTopic(ctx context.Context, name string, cfg TopicConfig) (Topic, error) {
	return a.createTopic(ctx, name, cfg, true)
}

func (a *Admin) createTopic(ctx context.Context, name string, cfg TopicConfig, restored bool) (Topic, error) {
	var resp quirev1.CreateTopicResponse
	err := a.c.request(ctx, &quirev1.CreateTopicRequest{Name: name, Type: cfg.Type, Settings: settings(cfg.Settings), Restored: restored}, &resp,
		"creating topic "+name)
	return topicOf(resp.Topic), err
}

// topicPageSize is the number of topics requested per page.
const topicPageSize = 200

// ListOption configures [Admin.Topics].
type ListOption func(*listConfig)

// listConfig holds the options of Admin.Topics.
type listConfig struct{ internal bool }

// ListInternal includes the broker's internal topics, which are omitted by default.
func ListInternal() ListOption {
	return func(l *listConfig) { l.internal = true }
}

// Topics returns an iterator over the topics, sorted by name. It fetches them in pages, so topics created or
// deleted concurrently may or may not appear. The iteration stops after an error.
func (a *Admin) Topics(ctx context.Context, opts ...ListOption) iter.Seq2[Topic, error] {
	var l listConfig
	for _, opt := range opts {
		opt(&l)
	}
	return func(yield func(Topic, error) bool) {
		after := ""
		for more := true; more; {
			var resp quirev1.ListTopicsResponse
			err := a.c.request(ctx, &quirev1.ListTopicsRequest{Internal: l.internal, After: after, Limit: topicPageSize, SharedSettings: true}, &resp,
				"listing topics")
			if err != nil {
				yield(Topic{}, err)
				return
			}
			var settings *quirev1.TopicSettings
			for _, t := range resp.Topics {
				settings = cmp.Or(t.Settings, settings)
				topic := topicOf(t)
				topic.Settings = maps.Clone(settings.GetValues())
				if !yield(topic, nil) {
					return
				}
				after = t.Name
			}
			more = resp.More && len(resp.Topics) > 0
		}
	}
}

func (a *Admin) describeTopic(ctx context.Context, name string) (*quirev1.DescribeTopicResponse, error) {
	m := new(quirev1.DescribeTopicResponse)
	return m, a.c.request(ctx, &quirev1.DescribeTopicRequest{Name: name}, m, "describing topic "+name)
}

// DescribeTopic returns the details of a topic, including its ranges and segments.
func (a *Admin) DescribeTopic(ctx context.Context, name string) (TopicDescription, error) {
	resp, err := a.describeTopic(ctx, name)
	if err != nil {
		return TopicDescription{}, err
	}
	d := TopicDescription{Topic: topicOf(resp.Topic)}
	if k := resp.KeyUsage; k != nil {
		d.Keys = &KeyUsage{Live: k.LiveBytes, Dead: k.DeadBytes, Reclaimable: k.ReclaimableBytes}
	}
	for _, r := range resp.Ranges {
		d.Ranges = append(d.Ranges, rangeOf(r))
	}
	return d, nil
}

// AlterTopic changes the given settings of a topic and leaves the others unchanged. [TopicSettings] builds the
// changes from typed values.
func (a *Admin) AlterTopic(ctx context.Context, name string, changes map[string]string) (Topic, error) {
	var resp quirev1.AlterTopicResponse
	err := a.c.request(ctx, &quirev1.AlterTopicRequest{Name: name, Settings: settings(changes)}, &resp, "altering topic "+name)
	return topicOf(resp.Topic), err
}

// DeleteTopic deletes a topic and its records. If the connection fails during the call, the outcome may be
// unknown.
func (a *Admin) DeleteTopic(ctx context.Context, name string) error {
	return a.c.request(ctx, &quirev1.DeleteTopicRequest{Name: name}, &quirev1.DeleteTopicResponse{}, "deleting topic "+name)
}

// SplitTopic splits a range in two, so that the halves can be written and read in parallel. It splits at the
// position of key. If key is nil, it splits the largest range at the point that halves its recent writes.
//
// Records, cursors and per-key ordering are unaffected. If the connection fails during the call, the outcome
// may be unknown.
func (a *Admin) SplitTopic(ctx context.Context, name string, key []byte) error {
	return a.c.request(ctx, &quirev1.SplitTopicRequest{Name: name, AtKey: key}, &quirev1.SplitTopicResponse{}, "splitting topic "+name)
}

// MergeTopic merges the smallest pair of adjacent ranges of a topic. If the connection fails during the call,
// the outcome may be unknown.
func (a *Admin) MergeTopic(ctx context.Context, name string) error {
	return a.c.request(ctx, &quirev1.MergeTopicRequest{Name: name}, &quirev1.MergeTopicResponse{}, "merging ranges of topic "+name)
}

// ReassignTopic starts a new segment in each active range of a topic, with replicas chosen by the current
// placement. Existing data is not moved.
func (a *Admin) ReassignTopic(ctx context.Context, name string) error {
	return a.c.request(ctx, &quirev1.RestripeTopicRequest{Name: name}, &quirev1.RestripeTopicResponse{}, "reassigning the replicas of topic "+name)
}

// CompactTopic starts compacting a cache or counter topic, however little space that reclaims. It returns once
// compaction has started; use [Admin.DescribeTopic] to follow the progress. Brokers compact automatically when
// a log holds more dead than live data. Changes that the settings compact-after and retention-hold-bytes keep stay.
func (a *Admin) CompactTopic(ctx context.Context, name string) error {
	return a.c.request(ctx, &quirev1.CompactTopicRequest{Name: name}, &quirev1.CompactTopicResponse{}, "compacting topic "+name)
}

func settings(values map[string]string) *quirev1.TopicSettings {
	if len(values) == 0 {
		return nil
	}
	return &quirev1.TopicSettings{Values: values}
}

func topicOf(t *quirev1.Topic) Topic {
	if t == nil {
		return Topic{}
	}
	return Topic{
		Name:     t.Name,
		Type:     t.Type,
		Settings: t.GetSettings().GetValues(),
		Created:  ident.Timestamp(t.CreatedUs).Time(),
		ID:       t.Id,
	}
}

func rangeOf(r *quirev1.Range) RangeInfo {
	info := RangeInfo{
		ID: r.Id, First: r.FirstPosition, Last: r.LastPosition, Epoch: r.Epoch,
		Start: r.StartOffset, End: r.EndOffset, Records: r.Records, Bytes: r.Bytes,
		Parents: r.Parents, Children: r.Children, ByLoad: r.ByLoad, Rate: r.Rate, HotKey: r.HotKey, HotPercent: int(r.HotPercent),
		Partition: r.Partition,
		Leader:    r.Leader, Origin: r.Origin, Created: ident.Timestamp(r.CreatedUs).Time(), Ended: ident.Timestamp(r.EndedUs).Time(),
	}
	for _, s := range r.Segments {
		info.Segments = append(info.Segments, SegmentInfo{
			ID: s.Id, Epoch: s.Epoch, Start: s.StartOffset, End: s.EndOffset, Sealed: s.Sealed, Bytes: s.Bytes, Nodes: s.Nodes,
			InBucket: s.InBucket, Released: s.Released,
		})
	}
	return info
}
