package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/quirelog/quire/record"
)

// Setting describes one topic setting. Parsing, formatting, validation and documentation are all derived from
// the table of Settings.
type Setting struct {
	Name string
	// Default is the canonical text of the default.
	Default string
	// Allowed describes the valid values.
	Allowed string
	// Meaning is a one-sentence description without a final period.
	Meaning string
	// Unit is "bytes", "bytes per second" or "duration", or empty if the value is a count or a word.
	Unit string

	get func(*Settings) string
	// set parses text into the setting's field. Its error gives only the reason; the caller adds the name, the
	// text and the allowed values.
	set func(s *Settings, text string) error
}

// SettingsTable returns all settings in documentation order.
func SettingsTable() []Setting { return slices.Clone(settingsTable) }

// MaxReplicas is the maximum replication factor, and AutoReplicas the maximum when the replicas setting is
// auto.
const (
	MaxReplicas  = 7
	AutoReplicas = 3
)

// defaultSpread also applies to topics created before the setting existed.
const defaultSpread = "zone"

const day = 24 * time.Hour

var settingsTable = []Setting{
	{
		Name: "ack", Default: "quorum", Allowed: "quorum, primary",
		Meaning: "which replicas must have a batch before it is acknowledged: a majority, or only the " +
			"leader",
		get: func(s *Settings) string { return s.Ack.String() }, set: setAck,
	},
	{
		Name: "fsync", Default: "always", Allowed: "always, never, or an interval from 1ms to 1h",
		Meaning: "when a batch is synced to disk: before it is acknowledged, when the operating system decides, " +
			"or at an interval",
		get: func(s *Settings) string { return s.Fsync.String() }, set: setFsync,
	},
	{
		Name: "replicas", Default: "auto", Allowed: "auto, or a number from 1 to " + strconv.Itoa(MaxReplicas),
		Meaning: "the number of replicas of each segment; auto is three, or the number of nodes if there are fewer",
		get:     getReplicas, set: setReplicas,
	},
	{
		Name: "spread", Default: defaultSpread, Allowed: "the name of a node attribute",
		Meaning: "the node attribute that defines zones (failure domains); replicas are spread over " +
			"as many zones as possible",
		get: func(s *Settings) string { return s.Spread }, set: setSpread,
	},
	{
		Name: "spread-min", Default: "0", Allowed: "0, or a number from 2 to " + strconv.Itoa(MaxReplicas),
		Meaning: "the minimum number of zones for the replicas of each segment; 0 uses the available zones",
		get:     func(s *Settings) string { return strconv.Itoa(int(s.SpreadMin)) }, set: setSpreadMin,
	},
	{
		Name: "spread-mode", Default: "hard", Allowed: "hard, soft",
		Meaning: "what happens with fewer zones than spread-min: hard omits the replica until a zone is available, soft " +
			"places it in another zone",
		get: getSpreadMode, set: setSpreadMode,
	},
	sizeSetting("segment-bytes", "1GiB", 64<<10, 16<<30, false,
		"the size at which the open segment is sealed and a new one is started",
		func(s *Settings) *uint64 { return &s.SegmentBytes }),
	durationSetting("segment-age", "1h", time.Second, 30*day, false,
		"the age at which a non-empty open segment is sealed and a new one is started; at the default, "+
			"a partition's segment that is smaller than 64 MiB stays open for a day",
		func(s *Settings) *time.Duration { return &s.SegmentAge }),
	sizeSetting("retention-bytes", "0", 1, 1<<50, true,
		"the oldest sealed segment is deleted as long as the rest of the topic is at least this large, "+
			"which in a cache drops the least recently written values; each partition keeps an equal share; 0 keeps everything; not for counters",
		func(s *Settings) *uint64 { return &s.RetentionBytes }),
	durationSetting("retention-age", "0", time.Second, 36_500*day, true,
		"sealed segments are deleted when their newest record is older than this, "+
			"which in a cache drops their values; 0 keeps everything; not for counters",
		func(s *Settings) *time.Duration { return &s.RetentionAge }),
	sizeSetting("retention-hold-bytes", "0", 1, 1<<50, true,
		"records that groups or queues still need are kept from retention and compaction while the topic is no larger "+
			"than this; 0 disables the hold",
		func(s *Settings) *uint64 { return &s.RetentionHoldBytes }),
	durationSetting("compact-after", "0", time.Second, 36_500*day, true,
		"compaction keeps every change for at least this long, so that readers can see it; only for caches and counters, and with compact",
		func(s *Settings) *time.Duration { return &s.CompactAfter }),
	boolSetting("compact",
		"remove a record once a later one in its partition has the same key; the others keep their offsets; only with partitions",
		func(s *Settings) *bool { return &s.Compact }),
	{
		Name: "compact-percent", Default: strconv.Itoa(defaultCompactPercent), Allowed: "1 to 100",
		Meaning: "with compact, a partition is compacted when this share of its bytes is new",
		get:     func(s *Settings) string { return strconv.Itoa(s.CompactPercent()) }, set: setCompactPercent,
	},
	impliedDurationSetting("compact-within", defaultCompactWithin,
		"with compact, a partition is also compacted when a new record is this old",
		func(s *Settings) *time.Duration { return &s.Tuning.Within }),
	impliedDurationSetting("tombstone-age", defaultTombstoneAge,
		"with compact, a delete stays readable for at least this long after its key's values were removed",
		func(s *Settings) *time.Duration { return &s.Tuning.TombstoneAge }),
	{
		Name: "when-full", Default: "reject", Allowed: "reject, evict",
		Meaning: "what a cache does when key memory is full: reject new keys, or delete its least recently written keys",
		get:     getWhenFull, set: setWhenFull,
	},
	sizeSetting("local-bytes", "0", 1, 1<<50, true,
		"sealed segments are uploaded to the bucket, and the oldest leave the nodes while the topic's sealed segments "+
			"there are larger than this; 0 sets no limit; only for logs without key-index",
		func(s *Settings) *uint64 { return &s.LocalBytes }),
	durationSetting("local-age", "0", time.Second, 36_500*day, true,
		"sealed segments are uploaded to the bucket, and leave the nodes when their newest record is older than this; "+
			"0 sets no limit; only for logs without key-index",
		func(s *Settings) *time.Duration { return &s.LocalAge }),
	sizeSetting("max-value-bytes", "1MiB", 1, record.MaxValueBound, false,
		"the maximum size of a record's value",
		func(s *Settings) *uint64 { return &s.MaxValueBytes }),
	{
		Name: "max-ranges", Default: strconv.Itoa(defaultMaxRanges), Allowed: "1 to " + strconv.Itoa(MaxRanges),
		Meaning: "the maximum number of writable ranges; a topic that already has more keeps them",
		get:     func(s *Settings) string { return strconv.FormatUint(uint64(s.MaxRanges), 10) }, set: setMaxRanges,
	},
	{
		Name: "partitions", Default: "0", Allowed: "0, or 1 to " + strconv.Itoa(MaxPartitions),
		Meaning: "a fixed number of ranges, which Kafka clients see as partitions and which never split or merge by load; it can only grow; " +
			"0 lets the broker manage the ranges; only for logs without key-index, with ack=quorum and fsync=always",
		get: func(s *Settings) string { return strconv.FormatUint(uint64(s.Partitions), 10) }, set: setPartitions,
	},
	{
		Name: "kafka-configs", Default: noKafkaConfigs,
		Allowed: "none, or up to " + FormatSize(MaxKafkaConfigsBytes) + " of NAME=VALUE pairs, separated by semicolons",
		Meaning: "the topic configs that Kafka clients have set; one that has a setting of its own counts only while " +
			"the two agree; only with partitions",
		get: func(s *Settings) string { return s.KafkaConfigs.String() }, set: setKafkaConfigs,
	},
	{
		Name: "partitioner", Default: "hash", Allowed: "hash, murmur2, crc32",
		Meaning: "how writers other than Kafka clients choose a key's partition: by Quire's hash, as Java's Kafka client does (murmur2), " +
			"or as librdkafka does (crc32); a change moves keys; only for topics with partitions",
		get: func(s *Settings) string { return s.Partitioner.String() }, set: setPartitioner,
	},
	sizeSetting("split-rate", "32MiB", 64<<10, 1<<40, true,
		"the write rate per second at which a range is split; ranges merge again when the rate is low; 0 disables "+
			"automatic splits and merges",
		func(s *Settings) *uint64 { return &s.SplitRate }).perSecond(),
	sizeSetting("split-bytes", "64GiB", 64<<10, 1<<50, true,
		"the total size of sealed segments at which a range is split, unless split-rate is 0; 0 disables splits by size",
		func(s *Settings) *uint64 { return &s.SplitBytes }),
	durationSetting("duplicate-window", "2m", time.Second, 7*24*time.Hour, true,
		"how long a record with the same key and message ID (the header "+record.MessageIDHeader+
			") is treated as a duplicate; 0 stores every record. Puts, deletes and adds use at least 2h",
		func(s *Settings) *time.Duration { return &s.DuplicateWindow }),
	boolSetting("key-index",
		"index a log by key, which allows conditional appends and reading the records of a single key; fixed when the topic is created",
		func(s *Settings) *bool { return &s.KeyIndex }),
}

func setPartitioner(s *Settings, text string) error {
	for p := PartitionerHash; p <= PartitionerCRC32; p++ {
		if text == p.String() {
			s.Partitioner = p
			return nil
		}
	}
	return errChoice
}

// defaultMaxRanges also applies to topics created before the setting existed.
const defaultMaxRanges = 512

// defaultSplitRate and defaultSplitBytes also apply to topics created before these settings existed.
const (
	defaultSplitRate  = 32 << 20
	defaultSplitBytes = 64 << 30
)

// defaultDuplicateWindow also applies to topics created before the setting existed.
const defaultDuplicateWindow = 2 * time.Minute

// sizeSetting returns the table row for a byte size between low and high. If orZero is set, 0 is also valid.
func sizeSetting(name, def string, low, high uint64, orZero bool, meaning string, field func(*Settings) *uint64) Setting {
	def, zero := canonicalSize(def), ""
	if orZero {
		zero = "0, or "
	}
	return Setting{
		Name: name, Default: def, Meaning: meaning, Unit: "bytes",
		Allowed: zero + FormatSize(low) + " to " + FormatSize(high) + ", in bytes or with KiB, MiB, GiB or TiB",
		get:     func(s *Settings) string { return strconv.FormatUint(*field(s), 10) },
		set: func(s *Settings, text string) error {
			n, err := ParseSize(text)
			if err != nil {
				return err
			}
			if (n < low || n > high) && !(n == 0 && orZero) {
				return errBounds
			}
			*field(s) = n
			return nil
		},
	}
}

// perSecond turns the row of a size into the row of a rate.
func (s Setting) perSecond() Setting {
	s.Unit += " per second"
	return s
}

// durationSetting returns the table row for a duration between low and high. If orZero is set, 0 is also valid.
func durationSetting(name, def string, low, high time.Duration, orZero bool, meaning string,
	field func(*Settings) *time.Duration,
) Setting {
	zero := ""
	if orZero {
		zero = "0, or "
	}
	return Setting{
		Name: name, Default: def, Meaning: meaning, Unit: "duration",
		Allowed: fmt.Sprintf("%s%s to %s", zero, FormatDuration(low), FormatDuration(high)),
		get:     func(s *Settings) string { return FormatDuration(*field(s)) },
		set: func(s *Settings, text string) error {
			d, err := ParseDuration(text)
			if err != nil {
				return err
			}
			if (d < low || d > high) && !(d == 0 && orZero) {
				return errBounds
			}
			*field(s) = d
			return nil
		},
	}
}

// impliedDurationSetting returns the table row for a positive duration whose field is zero if it has the default.
func impliedDurationSetting(name string, def time.Duration, meaning string, field func(*Settings) *time.Duration) Setting {
	row := durationSetting(name, FormatDuration(def), time.Millisecond, 36_500*day, false, meaning, field)
	parse := row.set
	row.get = func(s *Settings) string { return FormatDuration(cmp.Or(*field(s), def)) }
	row.set = func(s *Settings, text string) error {
		err := parse(s, text)
		if *field(s) == def {
			*field(s) = 0
		}
		return err
	}
	return row
}

// boolSetting returns the table row for a setting that is false by default.
func boolSetting(name, meaning string, field func(*Settings) *bool) Setting {
	return Setting{
		Name: name, Default: "false", Allowed: "true, false", Meaning: meaning,
		get: func(s *Settings) string { return strconv.FormatBool(*field(s)) },
		set: func(s *Settings, text string) error {
			if text != "true" && text != "false" {
				return errChoice
			}
			*field(s) = text == "true"
			return nil
		},
	}
}

var (
	errBounds = errors.New("out of range")
	errChoice = errors.New("unknown option")
)

func setAck(s *Settings, text string) error {
	for a := AckQuorum; a <= AckPrimary; a++ {
		if a.String() == text {
			s.Ack = a
			return nil
		}
	}
	return errChoice
}

func setFsync(s *Settings, text string) error {
	switch text {
	case "always":
		s.Fsync = FsyncAlways
		return nil
	case "never":
		s.Fsync = FsyncNever
		return nil
	}
	d, err := ParseDuration(text)
	if err != nil {
		return err
	}
	if d < time.Millisecond || d > time.Hour {
		return errBounds
	}
	s.Fsync = Fsync(d)
	return nil
}

func getReplicas(s *Settings) string {
	if s.Replicas == 0 {
		return "auto"
	}
	return strconv.Itoa(int(s.Replicas))
}

func setReplicas(s *Settings, text string) error {
	if text == "auto" {
		s.Replicas = 0
		return nil
	}
	n, err := parseCount(text, MaxReplicas)
	if err == nil {
		s.Replicas = uint8(n)
	}
	return err
}

func setSpread(s *Settings, text string) error {
	if (namePart{"attribute", text}).check() != nil {
		return errors.New("not a valid name")
	}
	s.Spread = text
	return nil
}

func setSpreadMin(s *Settings, text string) error {
	if text == "0" {
		s.SpreadMin = 0
		return nil
	}
	n, err := parseCount(text, MaxReplicas)
	if err == nil && n < 2 {
		err = errBounds
	}
	if err == nil {
		s.SpreadMin = uint8(n)
	}
	return err
}

func getSpreadMode(s *Settings) string {
	if s.SpreadSoft {
		return "soft"
	}
	return "hard"
}

func setSpreadMode(s *Settings, text string) error {
	if text != "hard" && text != "soft" {
		return errChoice
	}
	s.SpreadSoft = text == "soft"
	return nil
}

func getWhenFull(s *Settings) string {
	if s.Evict {
		return "evict"
	}
	return "reject"
}

func setWhenFull(s *Settings, text string) error {
	if text != "reject" && text != "evict" {
		return errChoice
	}
	s.Evict = text == "evict"
	return nil
}

func setMaxRanges(s *Settings, text string) error {
	n, err := parseCount(text, MaxRanges)
	if err == nil {
		s.MaxRanges = uint32(n)
	}
	return err
}

func setPartitions(s *Settings, text string) error {
	if text == "0" {
		s.Partitions = 0
		return nil
	}
	n, err := parseCount(text, MaxPartitions)
	if err == nil {
		s.Partitions = uint32(n)
	}
	return err
}

func setCompactPercent(s *Settings, text string) error {
	n, err := parseCount(text, 100)
	if n == defaultCompactPercent {
		n = 0
	}
	s.Tuning.Percent = uint8(n)
	return err
}

// parseCount parses an integer between 1 and limit.
func parseCount(text string, limit uint64) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return 0, errBounds
	case err != nil:
		return 0, errors.New("not a number")
	case n < 1 || n > limit:
		return 0, errBounds
	}
	return n, nil
}
