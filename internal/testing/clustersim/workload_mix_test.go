//go:build simruntime

package clustersim

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

const (
	// A run has at most this many bursts, and large values or headers, which limits its CPU time.
	maxBursts, maxLargeRecords = 2, 10
	// largestValue is the size of the largest filler in a value.
	largestValue = 1100 << 10
	// burstRecords is more than the 100 waiting jobs of one key that an ordered queue keeps in memory.
	burstRecords = 110
	// sumsTopic has a counter for each reader that processes records in transactions.
	sumsTopic = "mix-sums"
)

// topicPartitioners maps a trait to a value of the topic's setting "partitioner".
var topicPartitioners = map[string]string{"topic-murmur2": "murmur2", "topic-crc32": "crc32"}

// mix is one topic whose kind, writers, sizes and readings are the plan's traits. They all share one logModel.
type mix struct {
	*partitionedLog
	traits
	queue           *mixQueue // nil without the trait "jobs"
	bursts, large   int       // how many have been sent
	sessionsStarted int
}

// mixWorkload tests features in combination.
func mixWorkload(w *world) {
	m := w.newMix("mix", w.traits)
	if m.has("members", "committed-jobs") {
		w.createTopic(sumsTopic, client.TopicCounter)
	}
	if m.has("jobs") {
		m.queue = m.startQueue()
	}
	m.startWriters()
	for _, name := range m.traits {
		if start, ok := mixReaders[name]; ok {
			start(m, "mix-"+name)
		}
		if scan, ok := mixScans[name]; ok {
			m.repeatScan(name, scan)
		}
	}
	if m.has("held-jobs") {
		m.holdJobs()
	}
	if m.has("compaction") {
		m.finalScan("compaction-unfinished", (*mix).scanCompacted)
	}
	if m.has("compaction", "erasure") {
		m.repeatScan("replay", (*mix).scanAll)
		w.finally("replaced-files", w.leakedFiles)
	} else {
		m.finalScan("replay", (*mix).scanAll)
	}
	if m.transactional {
		m.allowForTxns()
		m.finalScan("transactions", (*mix).scanTxns)
	}
	if m.has("restore-topic", "restore-cluster") {
		m.backUpAndRestore()
	}
}

// newMix creates a topic with the given traits, and more settings. It starts the operators that grow it and erase from it.
func (w *world) newMix(topic string, t traits, settings ...string) *mix {
	kind, partitions := client.TopicLog, 0
	switch {
	case t.has("indexed-log"):
		settings = append(settings, "key-index=true")
	case t.has("cache-topic"):
		kind, settings = client.TopicCache, append(settings, "compact-after=1d")
	case t.has("one-partition"):
		partitions = 1
	case t.has("partitions"):
		partitions = pick(2, 3, 5)
	}
	if partitions > 0 {
		settings = append(settings, fmt.Sprint("partitions=", partitions))
	}
	if name := chosen(t, topicPartitioners); name != "" {
		settings = append(settings, "partitioner="+name)
	}
	if t.has("tiering") {
		settings = append(settings, "local-bytes=1", "segment-age=5s")
	}
	if t.has("large-segments") {
		settings = append(settings, "segment-bytes=64MiB")
	}
	if t.has("large-values") {
		settings = append(settings, "max-value-bytes=2MiB")
	}
	if t.has("short-segments") {
		settings = append(settings, "segment-age=1s")
	}
	m := &mix{partitionedLog: newPartitionedLog(w.modelOf(topic), partitions), traits: t}
	if t.has("compaction") {
		settings = append(settings, m.compactionSettings()...)
	}
	w.logf("topic %s: %v", topic, settings)
	w.createTopic(topic, kind, settings...)
	if m.transactional = t.has("kafka-transactions"); m.transactional {
		w.finalChecks = append(w.finalChecks, m.settleTxns)
	}
	w.finalChecks = append(w.finalChecks, func() { m.quiet = true })
	if m.grows = t.has("more-partitions"); m.grows {
		m.growDuringStorm()
	}
	if t.has("erasure") {
		m.startEraser()
	}
	return m
}

// newSession returns a name for records whose writer promises to store them in the order in which they are sent.
func (m *mix) newSession() string {
	m.sessionsStarted++
	return fmt.Sprint("session", m.sessionsStarted)
}

func (m *mix) randomKey() []byte {
	if m.has("many-keys") {
		return fmt.Append(nil, "key", rand.N(200))
	}
	return fmt.Append(nil, "key", rand.N(6))
}

// nextKeys returns the keys of a writer's next few records, or those of a burst for one key.
func (m *mix) nextKeys() (keys [][]byte) {
	if m.has("bursts") && m.bursts < maxBursts && !m.w.steady && chance(10) {
		m.bursts++
		return slices.Repeat([][]byte{m.randomKey()}, burstRecords+rand.N(30))
	}
	for range pick(1, 1, 2, 4) {
		keys = append(keys, m.randomKey())
	}
	return keys
}

// recordForm says which records a kind of request can carry.
type recordForm struct {
	// timed is set if the writer chooses the time, and pinned if it chooses the partition.
	timed, pinned bool
	// headerSizes has the sizes of large headers. It is empty if the request has no headers.
	headerSizes []int
	// effect is set if the request is a native transaction.
	effect bool
}

var (
	putForm    = recordForm{}
	appendForm = recordForm{timed: true, headerSizes: []int{1 << 10, 12 << 10}}
	kafkaForm  = recordForm{timed: true, pinned: true, headerSizes: []int{12 << 10, 21 << 10, 100 << 10}}
)

// newRecord returns a record for a partition, and enters it in the model.
func (m *mix) newRecord(session string, key []byte, partition int32, form recordForm) record.Record {
	r := m.next()
	r.Key, r.Time = key, time.Now()
	if m.has("scattered-times") {
		r.Time = r.Time.Add(pick[time.Duration](-1, 1) * between(time.Millisecond, time.Hour))
	}
	if m.has("erasure") {
		r.Value = fmt.Appendf(r.Value, "%s%d%d>", m.marker(), m.sent, -m.sent) // twice, so that a torn write cannot pass for another record
	}
	// The sizes are on both sides of a small segment, of a write that bypasses the journal, and of a replication message.
	if m.mayBeLarge("large-values") {
		r.Value = append(r.Value, filler(pick(20<<10, 20<<10, 70<<10, 70<<10, 150<<10, 150<<10, 300<<10, largestValue))...)
	}
	if len(form.headerSizes) > 0 && m.mayBeLarge("large-headers") {
		r.Headers = []record.Header{{Key: traceHeader, Value: filler(pick(form.headerSizes...))}}
	}
	if !form.timed {
		r.Time = time.Time{}
	}
	if m.mayDelete(key) {
		r.Value, r.Deleted, r.Headers = nil, true, []record.Header{{Key: traceHeader, Value: fmt.Append(nil, m.sent)}}
	}
	m.byKey[string(key)] = append(m.byKey[string(key)], m.sent)
	m.writes[m.sent] = write{
		sequence: sequence{session, line{string(key), partition}}, time: r.Time, checksum: checksum(r), at: time.Now(),
		pinned: form.pinned, tombstone: r.Deleted, effect: form.effect,
	}
	return r
}

// brokerRecords returns records whose partitions the broker chooses.
func (m *mix) brokerRecords(session string, keys [][]byte) (list []record.Record) {
	for _, key := range keys {
		list = append(list, m.newRecord(session, key, m.brokerPartition(key), appendForm))
	}
	return list
}

// brokerPartition returns the partition of a key for all writers except Kafka producers.
func (m *mix) brokerPartition(key []byte) int32 {
	if name := chosen(m.traits, topicPartitioners); name != "" {
		return int32(partitioners[name](key, m.partitions))
	}
	if m.partitions > 1 || m.grows {
		return unknownPartition
	}
	return 0
}

func (m *mix) mayBeLarge(trait string) bool {
	if !m.has(trait) || m.large == maxLargeRecords || m.w.steady || !chance(12) {
		return false
	}
	m.large++
	return true
}

// filler returns n bytes of text, which compress either very well or hardly at all.
func filler(n int) []byte {
	noise := make([]byte, n/4*3)
	if chance(2) {
		_, _ = rand.NewChaCha8([32]byte{byte(rand.N(256))}).Read(noise)
	}
	return base64.StdEncoding.AppendEncode(nil, noise)
}
