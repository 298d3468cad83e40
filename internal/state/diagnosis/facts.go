package diagnosis

import (
	"slices"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// HealthOf returns the part of a cluster's status that affects a topic.
func HealthOf(m *quirev1.ClusterStatusResponse, topic string) (h Health) {
	for _, t := range m.GetAiling() {
		if t.Topic == topic {
			h.Blocked, h.Ranges = int(t.BlockedRanges), int(t.Ranges)
		}
	}
	for _, p := range m.GetProblems() {
		h.NoteProblem(p.Kind, p.Cause, p.Remedy, p.Topic == topic)
	}
	for _, n := range m.GetNodes() {
		if n.DiskFull {
			h.FullDisks = append(h.FullDisks, n.Name)
		}
	}
	return h
}

// ContentsOf summarizes the description of a topic.
func ContentsOf(m *quirev1.DescribeTopicResponse) Contents {
	partitions, _ := strconv.Atoi(m.GetTopic().GetSettings().GetValues()["partitions"]) // 0 for an elastic topic
	c := Contents{
		LiveKeys: m.GetKeyUsage().GetLiveBytes() > 0, Compacted: m.GetTopic().GetType() != "log",
		HoldBytes: settingBytes(m.GetTopic().GetSettings().GetValues()["retention-hold-bytes"]), Partitioned: partitions > 0,
	}
	for _, r := range m.GetRanges() {
		c.Records += r.Records
		c.Bytes += r.Bytes
		for _, s := range r.Segments {
			if s.Released {
				c.ReleasedBytes += s.Bytes
			}
		}
		if r.HotKey != nil && len(r.Children) == 0 {
			c.HotKeys = append(c.HotKeys, HotKey{Key: r.HotKey, Rate: r.Rate, Percent: int(r.HotPercent)})
		}
	}
	return c
}

// settingBytes returns the value of a size setting as a broker reports it, or 0 if the broker lacks the setting.
func settingBytes(text string) uint64 {
	digits := strings.TrimRight(text, "KMGTiB")
	n, _ := strconv.ParseUint(digits, 10, 64)
	return n << (10 * (1 + slices.Index([]string{"KiB", "MiB", "GiB", "TiB"}, text[len(digits):])))
}
