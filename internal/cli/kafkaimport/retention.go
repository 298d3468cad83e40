package kafkaimport

import (
	"fmt"
	"strings"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// retention is the limits of a topic. Zero means no limit.
type retention struct {
	age   time.Duration
	bytes uint64
}

// retentionOf returns the limits in a topic's settings.
func retentionOf(settings map[string]string) (r retention) {
	// The broker has validated both settings, and a missing one is no limit.
	r.bytes, _ = catalog.ParseSize(settings["retention-bytes"])
	if r.age, _ = catalog.ParseDuration(settings["retention-age"]); r.age == catalog.KeepAllAge {
		r.age = 0
	}
	return r
}

// String returns the arguments of `quire topic set` that apply the limits.
func (r retention) String() string {
	var settings []string
	if r.age > 0 {
		settings = append(settings, "retention-age="+catalog.FormatDuration(r.age))
	}
	if r.bytes > 0 {
		settings = append(settings, "retention-bytes="+catalog.FormatSize(r.bytes))
	}
	return strings.Join(settings, " ")
}

// checkKeeps returns an error if the limits of a destination would delete records that the source keeps. size is what the
// destination will hold, and source is nil if the source's limits are unknown.
//
// An age limit like the source's is harmless, because it counts from the import. A size limit like the source's is not: Kafka
// counts other bytes, and keeps up to a segment more.
func (r retention) checkKeeps(topic string, size uint64, source *retention) error {
	var problem, setting string
	switch {
	case r.bytes > 0 && size > r.bytes:
		problem = fmt.Sprintf("the copy needs up to %d bytes, so its %v", size, retention{bytes: r.bytes})
		setting = "retention-bytes"
	case r.age > 0 && source != nil && (source.age == 0 || r.age < source.age):
		problem = fmt.Sprintf("the source keeps records for longer, so the copy's %v", retention{age: r.age})
		setting = "retention-age"
	default:
		return nil
	}
	return status.New(status.ConditionFailed, "%s would delete imported records, whether or not groups have read them; "+
		"remove the limit with `quire topic set %s %s=0`, or continue with --accept-loss", problem, topic, setting)
}

// advice describes how to give a copy without limits the source's limits r, and what they would delete. It is empty if there
// is nothing to apply. copied limits the number of records, because the description also counts skipped offsets.
func (r retention) advice(topic string, described *client.TopicDescription, copied uint64) string {
	if r == (retention{}) || retentionOf(described.Settings) != (retention{}) {
		return ""
	}
	var effects []string
	if size, records := described.Bytes(), min(described.Records(), copied); r.bytes > 0 && size > r.bytes {
		excess := float64(size-r.bytes) / float64(size) * float64(records)
		effects = append(effects, fmt.Sprintf("deletes up to about %.0f of its %d records, read or not", excess, records))
	} else if r.bytes > 0 {
		effects = append(effects, "deletes no record at its current size")
	}
	if r.age > 0 {
		effects = append(effects, "deletes each record "+catalog.FormatDuration(r.age)+" after its import")
	}
	return fmt.Sprintf("topic %s has no retention, and grows until you set one; the source's is `quire topic set %s %v`, which %s",
		topic, topic, r, strings.Join(effects, ", and "))
}
