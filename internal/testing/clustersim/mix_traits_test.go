//go:build simruntime

package clustersim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// dimension is a set of traits of the workload "mix", from which a seed draws independently of the other dimensions.
type dimension struct {
	// counts has the numbers of traits to draw, one of which is chosen. A repeated number or name is more likely.
	counts []int
	names  []string
}

// dimensions is in the order of drawing, so a trait can need only those of earlier rows.
var dimensions = []dimension{
	{[]int{1}, []string{"plain-log", "indexed-log", "cache-topic", "partitions", "partitions", "partitions", "partitions", "one-partition"}},
	{[]int{0, 1, 1}, namesOf(topicPartitioners)},
	{[]int{0, 0, 1}, []string{"tiering"}},
	{[]int{0, 0, 1}, []string{"large-segments"}},
	{[]int{0, 0, 0, 0, 0, 1}, []string{"short-segments"}},
	{[]int{0, 0, 1}, []string{"more-partitions"}},
	{[]int{0, 0, 0, 1, 1}, []string{"compaction"}},
	{[]int{0, 1, 1}, []string{"short-tombstones"}},
	{[]int{0, 0, 1}, []string{"small-key-map"}},
	{[]int{0, 0, 1}, []string{"erasure"}},
	{[]int{0, 1}, []string{"held-jobs"}},
	{[]int{0, 0, 1}, []string{"small-backlog"}},

	{[]int{1, 2, 2, 3}, slices.Concat(namesOf(mixWriters), kafkaWriters)},
	{[]int{0, 0, 0, 1}, []string{"kafka-transactions"}},
	{[]int{0, 1, 1, 1, 1}, namesOf(kafkaCodecs)},
	{[]int{1}, namesOf(partitioners)},
	{[]int{0, 0, 1}, []string{"many-keys"}},
	{[]int{0, 1}, []string{"bursts"}},
	{[]int{0, 0, 1}, []string{"large-values"}},
	{[]int{0, 0, 1}, []string{"large-headers"}},
	{[]int{0, 1}, []string{"scattered-times"}},

	{[]int{0, 1}, []string{"jobs"}},
	{[]int{0, 1, 1}, []string{"ordered-jobs"}},
	{[]int{0, 1}, []string{"sharded-jobs"}},
	{[]int{0, 1, 2, 3}, []string{"backoff", "job-limits", "paused-jobs", "redriven-jobs", "committed-jobs"}},
	{[]int{1, 1, 2, 3}, slices.Concat(namesOf(mixReaders), namesOf(mixScans))},
	{[]int{0, 0, 0, 1}, []string{"kafka-group", "kafka-copiers"}},
	{[]int{0, 1}, []string{"broker-assigns"}},
	{[]int{0, 0, 1}, []string{"restore-topic", "restore-cluster"}},
}

var (
	partitionedTopics = []string{"partitions", "one-partition"}
	keyedTopics       = []string{"indexed-log", "cache-topic"}
	kafkaWriters      = []string{"kafka-idempotent", "kafka-acks-0", "kafka-acks-1", "kafka-acks-all", "kafka-transactions"}
)

// prerequisites returns the traits of which a trait needs at least one, or nil if it needs none.
func prerequisites(trait string) []string {
	switch trait {
	case "topic-murmur2", "topic-crc32":
		return []string{"partitions"}
	case "short-segments", "more-partitions", "compaction":
		return partitionedTopics
	case "short-tombstones", "small-key-map":
		return []string{"compaction"}
	case "broker-assigns":
		return []string{"kafka-group", "kafka-copiers"}
	case "held-jobs":
		return []string{"erasure", "compaction"}
	case "tiering":
		return append([]string{"plain-log"}, partitionedTopics...)
	case "erasure", "restore-topic": // restoring a cache into a running cluster needs a real directory
		return append([]string{"plain-log", "indexed-log"}, partitionedTopics...)
	case "put", "latest-values":
		return keyedTopics
	case "zstd", "snappy":
		return append([]string{"producer"}, kafkaWriters...)
	case "gzip", "lz4", "murmur2", "crc32", "any-partition":
		return kafkaWriters
	case "ordered-jobs", "sharded-jobs", "backoff", "job-limits", "paused-jobs", "redriven-jobs", "committed-jobs":
		return []string{"jobs"}
	}
	if strings.HasPrefix(trait, "kafka-") {
		return partitionedTopics
	}
	return nil
}

// traits is a selection from the dimensions.
type traits []string

// has reports whether any of the names is selected.
func (t traits) has(names ...string) bool {
	return slices.ContainsFunc(t, func(name string) bool { return slices.Contains(names, name) })
}

func (t traits) allows(name string) bool {
	needed := prerequisites(name)
	return needed == nil || t.has(needed...)
}

// chosen returns the entry of the table whose name is selected, or else the zero value.
func chosen[T any](t traits, table map[string]T) (entry T) {
	if i := slices.IndexFunc(t, func(name string) bool { _, ok := table[name]; return ok }); i >= 0 {
		return table[t[i]]
	}
	return entry
}

// drawTraits always draws the same random numbers, so that --without changes only the dimensions that it affects.
func drawTraits(r *rand.Rand) (t traits) {
	for _, d := range dimensions {
		names, n := slices.Clone(d.names), oneOf(r, d.counts...)
		r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		for _, name := range splitList(*with) {
			if slices.Contains(names, name) && !t.has(name) && t.allows(name) {
				t, n = append(t, name), n-1
			}
		}
		for _, name := range names {
			if n > 0 && !t.has(name) && t.allows(name) && !slices.Contains(splitList(*without), name) {
				t, n = append(t, name), n-1
			}
		}
	}
	return t
}

func traitNames() (names []string) {
	for _, d := range dimensions {
		names = append(names, d.names...)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// checkTraits validates the flag -mix.
func checkTraits(list string) error {
	t := traits(splitList(list))
	var err error
	if len(t) > 0 && !t.has(namesOf(mixWriters)...) {
		err = fmt.Errorf("--mix needs a writer: %s", strings.Join(namesOf(mixWriters), ", "))
	}
	for _, name := range t {
		if !t.allows(name) {
			err = fmt.Errorf("--mix has %s, which needs one of %s", name, strings.Join(prerequisites(name), ", "))
		}
	}
	return cmp.Or(checkList("mix", list, traitNames()), err)
}
