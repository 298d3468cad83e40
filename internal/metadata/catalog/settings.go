package catalog

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/status"
)

// Settings is the configuration of a topic. It is a plain value, comparable with ==. The zero value is invalid;
// start from DefaultSettings.
type Settings struct {
	// Ack selects which replicas must have a batch before it is acknowledged.
	Ack Ack
	// Fsync selects when a batch is synced to stable storage.
	Fsync Fsync
	// Replicas is the replication factor; 0 means auto.
	Replicas uint8
	// Spread names the node attribute that defines failure domains (zones).
	Spread string
	// SpreadMin is the minimum number of zones that a segment's replicas must span; 0 means no minimum.
	// SpreadSoft makes it a preference instead of a requirement.
	SpreadMin  uint8
	SpreadSoft bool
	// SegmentBytes and SegmentAge are the size and age at which an open segment is rolled.
	SegmentBytes uint64
	SegmentAge   time.Duration
	// RetentionBytes and RetentionAge are the size and age beyond which the oldest segments are deleted; 0
	// means no limit.
	RetentionBytes uint64
	RetentionAge   time.Duration
	// RetentionHoldBytes is the topic size up to which segments are kept from retention and compaction for groups
	// and queues that still need them.
	RetentionHoldBytes uint64
	// CompactAfter is how long a compacted topic keeps each change before compaction may remove it.
	CompactAfter time.Duration
	// Compact makes a partitioned topic drop the records that a later one with the same key supersedes.
	Compact bool
	Tuning  CompactTuning
	// Evict makes a cache drop its least recently written keys, instead of rejecting new ones, when key memory is full.
	Evict bool
	// LocalAge and LocalBytes are the age and size beyond which the oldest segments are kept only in the bucket;
	// 0 means no limit.
	LocalAge   time.Duration
	LocalBytes uint64
	// MaxValueBytes limits the size of a record's value.
	MaxValueBytes uint64
	// MaxRanges limits the number of active ranges.
	MaxRanges uint32
	// Partitions, if not 0, is the fixed number of active ranges of a log that Kafka clients can use. It can only grow.
	Partitions uint32
	// Partitioner selects the partition of a record with a key. Only a partitioned topic may have another than the default.
	Partitioner Partitioner
	// KafkaConfigs holds the configs that Kafka clients have set on a partitioned topic.
	KafkaConfigs KafkaConfigs
	// SplitRate is the write rate, in bytes per second, at which a range is split; 0 means never.
	SplitRate uint64
	// SplitBytes is the total size of sealed segments at which a range is split; 0 means never.
	SplitBytes uint64
	// DuplicateWindow is how long records are deduplicated by message ID; 0 disables that.
	DuplicateWindow time.Duration
	// KeyIndex enables lookups by key in a log topic. It cannot be changed after the topic is created.
	KeyIndex bool
}

// Ack selects which replicas must have a batch before it is acknowledged.
type Ack uint8

// Acknowledgement modes. The numeric values are persisted.
const (
	// AckQuorum waits for a majority of the segment's stores.
	AckQuorum Ack = 1
	// AckPrimary waits for the leader's store only.
	AckPrimary Ack = 2
)

func (a Ack) String() string {
	switch a {
	case AckQuorum:
		return "quorum"
	case AckPrimary:
		return "primary"
	default:
		return "unknown"
	}
}

// Fsync selects when a batch is synced to stable storage: before it is acknowledged (FsyncAlways), whenever the
// operating system decides (FsyncNever), or periodically at the given positive interval.
type Fsync time.Duration

// The values of Fsync that are not an interval.
const (
	FsyncAlways Fsync = 0
	FsyncNever  Fsync = -1
)

// Interval returns the sync interval and reports whether syncing is periodic.
func (f Fsync) Interval() (time.Duration, bool) { return time.Duration(f), f > 0 }

func (f Fsync) String() string {
	switch f {
	case FsyncAlways:
		return "always"
	case FsyncNever:
		return "never"
	default:
		return FormatDuration(time.Duration(f))
	}
}

// DefaultSettings returns the settings of a topic created without options.
func DefaultSettings() Settings { return defaultSettings }

var defaultSettings = func() Settings {
	var s Settings
	for i := range settingsTable {
		row := &settingsTable[i]
		if err := row.set(&s, row.Default); err != nil {
			panic("catalog: the default of " + row.Name + " is out of range")
		}
	}
	return s
}()

// ParseSettings returns DefaultSettings overridden by the given values.
func ParseSettings(values map[string]string) (Settings, error) {
	return DefaultSettings().With(values)
}

// With returns a copy of s with the given settings changed. If any change is invalid, it returns a
// *status.Error with code status.InvalidArgument that names the setting, the value and the allowed values.
func (s Settings) With(changes map[string]string) (Settings, error) {
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		row, err := lookupSetting(name)
		if err != nil {
			return Settings{}, err
		}
		if err := row.set(&s, changes[name]); err != nil {
			return Settings{}, status.New(status.InvalidArgument, "setting %s: invalid value %s (%w), allowed: %s",
				name, quote(changes[name]), err, row.Allowed)
		}
	}
	return s, nil
}

// Values returns all settings by name, in the canonical text form that With accepts: sizes in bytes, and
// durations without trailing zero units.
func (s Settings) Values() map[string]string {
	values := make(map[string]string, len(settingsTable))
	for i := range settingsTable {
		row := &settingsTable[i]
		values[row.Name] = row.get(&s)
	}
	return values
}

// Weak reports whether acknowledged records at the end of the log can be lost in a crash or with the leader's
// disk (R11).
func (s Settings) Weak() bool { return s.Ack != AckQuorum || s.Fsync != FsyncAlways }

// Tiered reports whether the topic's sealed segments are uploaded to the bucket.
func (s Settings) Tiered() bool { return s.LocalAge != 0 || s.LocalBytes != 0 }

// spreadsAs reports whether s and t have the same zone requirements.
func (s Settings) spreadsAs(t Settings) bool {
	return s.Spread == t.Spread && s.SpreadMin == t.SpreadMin && s.SpreadSoft == t.SpreadSoft
}

// Check returns an error if any setting is out of bounds.
func (s Settings) Check() error {
	if s == DefaultSettings() { // fast path: startup checks every topic, and most use the defaults
		return nil
	}
	for i := range settingsTable {
		row := &settingsTable[i]
		text, scratch := row.get(&s), s
		if err := row.set(&scratch, text); err != nil {
			return status.New(status.InvalidArgument, "setting %s: invalid value %s, allowed: %s",
				row.Name, quote(text), row.Allowed)
		}
	}
	return nil
}

// lookupSetting returns the table row of a setting, or an error if no changeable setting has that name.
func lookupSetting(name string) (*Setting, error) {
	switch name {
	case "type", "name":
		return nil, status.New(status.InvalidArgument, "the %s of a topic cannot be changed after it is created", name)
	}
	names := make([]string, 0, len(settingsTable))
	for i := range settingsTable {
		if settingsTable[i].Name == name {
			return &settingsTable[i], nil
		}
		names = append(names, settingsTable[i].Name)
	}
	return nil, status.New(status.InvalidArgument, "unknown setting %s, valid settings are %s",
		quote(name), strings.Join(names, ", "))
}
