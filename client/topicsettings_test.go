package client_test

import (
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestTopicSettingsCoverEverySetting(t *testing.T) {
	s := client.TopicSettings{}.Ack(client.AckPrimary).FsyncEvery(time.Second).Replicas(3).
		Spread("rack").SpreadMin(2).SpreadMode(client.SpreadSoft).SegmentBytes(1 << 20).SegmentAge(time.Minute).
		RetentionBytes(2 << 20).RetentionAge(48 * time.Hour).RetentionHoldBytes(3 << 20).CompactAfter(time.Hour).WhenFull(client.FullEvict).MaxValueBytes(100).
		MaxRanges(7).SplitRate(4 << 20).SplitBytes(5 << 20).DuplicateWindow(0).KeyIndex(true).
		LocalAge(time.Hour).LocalBytes(1 << 20)
	want := catalog.Settings{
		Ack: catalog.AckPrimary, Fsync: catalog.Fsync(time.Second), Replicas: 3,
		Spread: "rack", SpreadMin: 2, SpreadSoft: true, SegmentBytes: 1 << 20, SegmentAge: time.Minute,
		RetentionBytes: 2 << 20, RetentionAge: 48 * time.Hour, RetentionHoldBytes: 3 << 20, CompactAfter: time.Hour, Evict: true, MaxValueBytes: 100,
		MaxRanges: 7, SplitRate: 4 << 20, SplitBytes: 5 << 20, KeyIndex: true, LocalAge: time.Hour, LocalBytes: 1 << 20,
	}
	if got, err := catalog.ParseSettings(s); err != nil || got != want {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	s = s.Partitions(4).Partitioner("murmur2").KafkaConfigs("retention.ms=1000") // partitions exclude several of the settings above
	if s["partitions"] != "4" || s["partitioner"] != "murmur2" || s["kafka-configs"] != "retention.ms=1000" {
		t.Errorf("the settings of a topic with partitions are %v", s)
	}
	s = s.Compact(true).CompactPercent(5).CompactWithin(time.Hour).TombstoneAge(time.Minute)
	if got, err := catalog.ParseSettings(s); err != nil || !got.Compact || got.Tuning != (catalog.CompactTuning{Percent: 5, Within: time.Hour, TombstoneAge: time.Minute}) {
		t.Errorf("the settings of a compacted topic are %+v, %v", got, err)
	}
	for name := range want.Values() {
		if s[name] == "" {
			t.Errorf("TopicSettings has no method for %s", name)
		}
	}
	defaults := client.TopicSettings(nil).Ack(client.AckQuorum).FsyncAlways().ReplicasAuto().SpreadMode(client.SpreadHard)
	if got, err := catalog.ParseSettings(defaults.FsyncNever()); err != nil || got.Fsync != catalog.FsyncNever {
		t.Errorf("FsyncNever gives %v, %v", got.Fsync, err)
	}
	if got, err := catalog.ParseSettings(defaults); err != nil || got != catalog.DefaultSettings() {
		t.Errorf("got %+v, %v, want the defaults", got, err)
	}
}
