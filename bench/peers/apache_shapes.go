package main

import "github.com/twmb/franz-go/pkg/kgo"

// eventShape is a workload of the comparison with Apache Kafka. Its producers are idempotent and use acks=all.
type eventShape struct {
	name       string
	partitions int
	codec      kgo.CompressionCodec
	// writers is the number of clients that each write one record at a time. If it is zero, one client writes batches.
	writers int
	// synced sets flush.messages=1, with which Kafka syncs before it acknowledges, as Quire always does.
	synced bool
	// targets holds the target ratios by the number of nodes. They apply without a network delay.
	targets map[int]eventTargets
}

// eventTargets holds the lowest ratios of throughput and the highest ratios of CPU time. Zero means no target.
type eventTargets struct{ writes, writeCPU, reads, readCPU float64 }

// memoryTarget is the highest ratio of peak memory.
const memoryTarget = 0.25

// Name returns the name by which the -only flag selects this benchmark.
func (s eventShape) Name() string {
	if s.synced {
		return s.name + "/synced"
	}
	return s.name + "/default"
}

// manyWriters returns the shape with the most requests per second.
func manyWriters() eventShape {
	return eventShape{name: "32-writers", partitions: 12, codec: kgo.NoCompression(), writers: 32, targets: map[int]eventTargets{1: {writes: 1.1}}}
}

func eventShapes() []eventShape {
	type byNodes = map[int]eventTargets
	lz4, plain := kgo.Lz4Compression(), kgo.NoCompression()
	return []eventShape{
		{name: "batches", partitions: 12, codec: lz4, targets: byNodes{1: {writes: 1, writeCPU: 1, reads: 1, readCPU: 2}, 3: {writes: 1}}},
		{name: "batches", partitions: 12, codec: lz4, synced: true, targets: byNodes{1: {writes: 1.25}}},
		{name: "zstd", partitions: 12, codec: kgo.ZstdCompression()},
		{name: "uncompressed", partitions: 12, codec: plain},
		{name: "300-partitions", partitions: 300, codec: lz4, targets: byNodes{1: {writes: 1}}},
		{name: "one-writer", partitions: 12, codec: plain, writers: 1},
		{name: "one-writer", partitions: 12, codec: plain, writers: 1, synced: true, targets: byNodes{1: {writes: 1.5}}},
		manyWriters(),
		{name: "32-writers", partitions: 12, codec: plain, writers: 32, synced: true},
	}
}

// rows returns the shape's rows of the table, given the runs of each Quire binary and then those of Kafka.
func (s eventShape) rows(runs [][]eventResult, want eventTargets) (rows []targetRow) {
	add := func(name, unit string, t target, value func(eventResult) float64) {
		var values [][]float64
		for _, system := range runs {
			values = append(values, valuesOf(system, value))
		}
		if t.ratio == 0 {
			t = target{}
		}
		rows = append(rows, rowsBesideLast(shape{name: s.Name() + ": " + name, unit: unit, target: t}, values)...)
	}
	add("writes", "/s", target{ratio: want.writes}, func(r eventResult) float64 { return r.write.perSecond() })
	add("CPU per write", " µs", target{ratio: want.writeCPU, atMost: true}, eventResult.writeCPU)
	if s.writers == 0 { // single records are too few to time their replay
		add("reads", "/s", target{ratio: want.reads}, func(r eventResult) float64 { return r.read.perSecond() })
		add("CPU per read", " µs", target{ratio: want.readCPU, atMost: true}, eventResult.readCPU)
	}
	return rows
}

// rowsBesideLast returns a row for each system but the last, which is the baseline.
func rowsBesideLast(s shape, values [][]float64) (rows []targetRow) {
	for i, pair := range pairWithLast(values) {
		rows = append(rows, targetRow{s, binaryLabel(i), pair})
	}
	return rows
}

func valuesOf(runs []eventResult, value func(eventResult) float64) (values []float64) {
	for _, r := range runs {
		values = append(values, value(r))
	}
	return values
}
