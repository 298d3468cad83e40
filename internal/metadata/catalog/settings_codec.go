package catalog

import (
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	pb "github.com/quirelog/quire/internal/metadata/catalog/catalogpb"
)

// This file holds how settings are stored, and which format version and feature each of them needs.

func settingsToPB(s Settings) *pb.Settings {
	m := &pb.Settings{
		Ack: pb.Ack(s.Ack), Replicas: uint32(s.Replicas), MaxValueBytes: s.MaxValueBytes,
		SegmentBytes: s.SegmentBytes, SegmentAgeMs: s.SegmentAge.Milliseconds(),
		RetentionBytes: s.RetentionBytes, RetentionAgeMs: s.RetentionAge.Milliseconds(), KeyIndex: s.KeyIndex,
		RetentionHoldBytes: s.RetentionHoldBytes, LocalAgeMs: s.LocalAge.Milliseconds(), LocalBytes: s.LocalBytes,
		CompactAfterMs: s.CompactAfter.Milliseconds(), Evict: s.Evict, Partitions: s.Partitions,
		Partitioner: pb.Partitioner(s.Partitioner), KafkaConfigs: string(s.KafkaConfigs),
		Compact: s.Compact, CompactPercent: uint32(s.Tuning.Percent),
		CompactWithinMs: s.Tuning.Within.Milliseconds(), TombstoneAgeMs: s.Tuning.TombstoneAge.Milliseconds(),
	}
	if s.MaxRanges != defaultMaxRanges {
		m.MaxRanges = s.MaxRanges
	}
	if s.Spread != defaultSpread {
		m.Spread = s.Spread
	}
	m.SpreadMin, m.SpreadSoft = uint32(s.SpreadMin), s.SpreadSoft
	switch s.DuplicateWindow {
	case defaultDuplicateWindow:
	case 0:
		m.DuplicateWindowMs = -1
	default:
		m.DuplicateWindowMs = s.DuplicateWindow.Milliseconds()
	}
	m.SplitRate, m.SplitBytes = sizeToPB(s.SplitRate, defaultSplitRate), sizeToPB(s.SplitBytes, defaultSplitBytes)
	switch interval, ok := s.Fsync.Interval(); {
	case ok:
		m.Fsync, m.FsyncIntervalMs = pb.Fsync_FSYNC_INTERVAL, interval.Milliseconds()
	case s.Fsync == FsyncNever:
		m.Fsync = pb.Fsync_FSYNC_NEVER
	default:
		m.Fsync = pb.Fsync_FSYNC_ALWAYS
	}
	return m
}

func settingsFromPB(m *pb.Settings) Settings {
	s := Settings{
		Ack: Ack(m.GetAck()), Replicas: uint8(m.GetReplicas()), MaxValueBytes: m.GetMaxValueBytes(),
		SegmentBytes: m.GetSegmentBytes(), SegmentAge: millis(m.GetSegmentAgeMs()),
		RetentionBytes: m.GetRetentionBytes(), RetentionAge: millis(m.GetRetentionAgeMs()), KeyIndex: m.GetKeyIndex(),
		RetentionHoldBytes: m.GetRetentionHoldBytes(), LocalAge: millis(m.GetLocalAgeMs()), LocalBytes: m.GetLocalBytes(),
		CompactAfter: millis(m.GetCompactAfterMs()), Evict: m.GetEvict(), Partitions: m.GetPartitions(),
		Partitioner: Partitioner(m.GetPartitioner()), KafkaConfigs: KafkaConfigs(m.GetKafkaConfigs()),
		Compact: m.GetCompact(),
		Tuning:  CompactTuning{uint8(m.GetCompactPercent()), millis(m.GetCompactWithinMs()), millis(m.GetTombstoneAgeMs())},
	}
	if s.MaxRanges = m.GetMaxRanges(); s.MaxRanges == 0 {
		s.MaxRanges = defaultMaxRanges
	}
	if s.Spread = m.GetSpread(); s.Spread == "" {
		s.Spread = defaultSpread
	}
	s.SpreadMin, s.SpreadSoft = uint8(m.GetSpreadMin()), m.GetSpreadSoft()
	switch ms := m.GetDuplicateWindowMs(); ms {
	case 0:
		s.DuplicateWindow = defaultDuplicateWindow
	case -1:
	default:
		s.DuplicateWindow = millis(ms)
	}
	s.SplitRate, s.SplitBytes = sizeFromPB(m.GetSplitRate(), defaultSplitRate), sizeFromPB(m.GetSplitBytes(), defaultSplitBytes)
	switch m.GetFsync() {
	case pb.Fsync_FSYNC_INTERVAL:
		s.Fsync = Fsync(millis(m.GetFsyncIntervalMs()))
	case pb.Fsync_FSYNC_NEVER:
		s.Fsync = FsyncNever
	}
	return s
}

// minSettingsVersion returns the oldest format version that can represent s.
func minSettingsVersion(s Settings) uint32 {
	if s.Partitioner != PartitionerHash || s.KafkaConfigs != "" || s.usesCompaction() {
		return 11
	}
	if s.CompactAfter != 0 || s.Evict || s.Partitions > 0 {
		return 10
	}
	if s.Tiered() {
		return 9
	}
	if s.SplitBytes != defaultSplitBytes {
		return 7
	}
	if s.DuplicateWindow != defaultDuplicateWindow || s.SplitRate != defaultSplitRate {
		return 6
	}
	if s.Spread != defaultSpread || s.SpreadMin > 0 || s.SpreadSoft {
		return 5
	}
	return 1
}

// Needs returns the newest feature that these settings use.
func (s Settings) Needs() feature.Feature {
	switch version := minSettingsVersion(s); {
	case s.usesCompaction():
		return feature.Compaction
	case s.KafkaConfigs != "":
		return feature.KafkaConfigs
	case s.Partitioner != PartitionerHash:
		return feature.Partitioners
	case s.Partitions > 0:
		return feature.Partitions
	case version == 10:
		return feature.CacheSettings
	case s.Tiered():
		return feature.Tiering
	case s.DuplicateWindow > time.Hour:
		return feature.ScopedMessageIDs
	case version == 7:
		return feature.SplitBytes
	case version == 6:
		return feature.LoadSettings
	}
	return feature.Initial
}
