package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/client"
)

const (
	// kafkaMemory is the memory budget of the brokers in the Kafka shapes.
	kafkaMemory = "512MiB"
	// manyPartitions is the partition count that is compared with a single partition.
	manyPartitions = 1000
	// recordsPerStep is how many records a producer sends between two readings of the clock.
	recordsPerStep = 1000
)

// logWorkload describes a producer and its topic.
type logWorkload struct {
	protocol   protocol
	partitions int
	keyless    bool
}

// kafkaShapes returns the benchmarks of the Kafka port.
func kafkaShapes() []shape {
	produce := func(name string, ratio float64, measured, baseline logWorkload) shape {
		return shape{
			name: name, target: target{ratio: ratio}, unit: "/s",
			measure: func(t *targetRun, ctx context.Context, _ workload) ([]pairedRuns, error) {
				return t.produceRates(ctx, name, [2]logWorkload{measured, baseline})
			},
		}
	}
	keyed := logWorkload{protocolKafka, 1, false}
	return []shape{
		produce("kafka/produce", 0.6, keyed, logWorkload{protocolNative, 1, false}),
		{name: "kafka/replay", target: target{ratio: 0.5}, unit: "/s", measure: (*targetRun).replayRates},
		produce("kafka/partitions-keyless", 0.5, logWorkload{protocolKafka, manyPartitions, true}, logWorkload{protocolKafka, 1, true}),
		produce("kafka/partitions-keyed", 0.5, logWorkload{protocolKafka, manyPartitions, false}, keyed),
		{name: "kafka/failover", target: target{limit: 5000}, unit: " ms", measure: (*targetRun).failoverPauses},
	}
}

// protocolOf returns the client of a subject of alternate, in a shape that compares franz-go with the native client.
func protocolOf(subject int) protocol { return [...]protocol{protocolKafka, protocolNative}[subject%2] }

// partitionedLog is a deployment with the topic logTopic. Its records cycle through the keys.
type partitionedLog struct {
	deployment
	keys [][]byte
	// sent is the number of records so far.
	sent int
}

// startLog starts brokers of the given binary, and creates a topic that has a replica on each. The caller must stop the nodes,
// also after an error.
func (t *targetRun) startLog(ctx context.Context, binary, nodes, partitions int) (l *partitionedLog, err error) {
	l = &partitionedLog{}
	for key := range t.keys {
		l.keys = append(l.keys, appendKey(nil, key))
	}
	if l.deployment, err = startQuire(ctx, t.quires[binary], t.dir, binaryLabel(binary), nodes, brokerOptions{kafka: true, memory: kafkaMemory}); err != nil {
		return l, err
	}
	return l, l.admin(ctx, func(ctx context.Context, a *client.Admin) error {
		return poll(ctx, func() error { // until all nodes have joined
			_, err := a.CreateTopic(ctx, logTopic, client.TopicConfig{Settings: client.TopicSettings{}.Partitions(partitions).Replicas(nodes)})
			return err
		})
	})
}

func (l *partitionedLog) stop() { deployments{l.deployment}.stop() }

// send sends the next n records.
func (l *partitionedLog) send(ctx context.Context, c logClient, n int, keyless bool) error {
	for range n {
		i := l.sent % len(l.keys)
		key := l.keys[i]
		if keyless {
			key = nil
		}
		if err := c.send(ctx, key, valueOf(i)); err != nil {
			return err
		}
		l.sent++
	}
	return context.Cause(ctx)
}

// produce sends records for the given time, and returns once all are acknowledged.
func (l *partitionedLog) produce(ctx context.Context, c logClient, d time.Duration, keyless bool) error {
	for start := time.Now(); ; {
		if err := l.send(ctx, c, recordsPerStep, keyless); err != nil {
			return err
		}
		if time.Since(start) >= d {
			return c.flush(ctx)
		}
	}
}

// checkCount returns an error unless the topic has as many records as were sent.
func (l *partitionedLog) checkCount(ctx context.Context, partitions int) error {
	ctx, cancel := withTimeout(ctx, serverTimeout)
	defer cancel(nil)
	c, err := l.dialKafka(ctx, logTopic)
	if err != nil {
		return err
	}
	n, err := c.count(ctx, partitions)
	if err == nil && n != l.sent {
		err = fmt.Errorf("%d records were acknowledged, but the topic has %d", l.sent, n)
	}
	return err
}

// produceRates compares two producers, each of which has a broker of its own. It adds a note on their use of CPU and memory.
func (t *targetRun) produceRates(ctx context.Context, name string, pair [2]logWorkload) (results []pairedRuns, err error) {
	logs := make([]*partitionedLog, 2*len(t.quires))
	for i := range logs {
		logs[i], err = t.startLog(ctx, i/2, 1, pair[i%2].partitions)
		defer logs[i].stop()
		if err != nil {
			return nil, err
		}
	}
	costs := make([]recordCosts, len(logs))
	rates, err := alternate(t.alternations, len(logs), func(i int) (float64, error) {
		return t.produceRate(ctx, logs[i], pair[i%2], &costs[i])
	})
	if err != nil {
		return nil, err
	}
	for i, l := range logs {
		if err := l.checkCount(ctx, pair[i%2].partitions); err != nil {
			return nil, err
		}
		if costs[i].peak, err = peakMemory(l.deployment[0].pid); err != nil {
			return nil, err
		}
	}
	for i := range t.quires {
		t.notes = append(t.notes, fmt.Sprintf("%s, binary %s:\n  measured: %s\n  baseline: %s", name, binaryLabel(i), costs[2*i], costs[2*i+1]))
	}
	return pairNeighbours(rates), nil
}

// produceRate returns the records per second of a new producer, after a warm-up.
func (t *targetRun) produceRate(ctx context.Context, l *partitionedLog, w logWorkload, costs *recordCosts) (float64, error) {
	ctx, cancel := withTimeout(ctx, 2*t.duration+serverTimeout)
	defer cancel(nil)
	c, err := l.dialLog(ctx, w.protocol)
	if err != nil {
		return 0, err
	}
	// Records with keys reach all partitions, so that each has a leader and a file before the measurement.
	if err := l.send(ctx, c, 20*w.partitions, false); err != nil {
		return 0, err
	}
	if err := l.produce(ctx, c, t.duration/10, w.keyless); err != nil {
		return 0, err
	}
	return costs.measure(l.deployment[0], func() (int, error) {
		before := l.sent
		err := l.produce(ctx, c, t.duration, w.keyless)
		return l.sent - before, err
	})
}

// replayRates compares franz-go with the native client at reading the same records, which a native producer has written.
func (t *targetRun) replayRates(ctx context.Context, _ workload) (results []pairedRuns, err error) {
	logs := make([]*partitionedLog, len(t.quires))
	for i := range logs {
		logs[i], err = t.startLog(ctx, i, 1, 1)
		defer logs[i].stop()
		if err != nil {
			return nil, err
		}
		if _, err := t.produceRate(ctx, logs[i], logWorkload{protocolNative, 1, false}, new(recordCosts)); err != nil {
			return nil, err
		}
	}
	rates, err := alternate(t.alternations, 2*len(logs), func(i int) (float64, error) {
		ctx, cancel := withTimeout(ctx, 10*t.duration+serverTimeout)
		defer cancel(nil)
		l, read, start := logs[i/2], 0, time.Now()
		c, err := l.dialLog(ctx, protocolOf(i))
		if err != nil {
			return 0, err
		}
		err = c.replay(ctx, l.sent, func(value []byte) error {
			read++
			return checkValue((read-1)%len(l.keys), value)
		})
		return float64(read) / time.Since(start).Seconds(), err
	})
	return pairNeighbours(rates), err
}

// failoverPauses measures, in milliseconds, how long franz-go and the native client wait after a leader is killed.
func (t *targetRun) failoverPauses(ctx context.Context, _ workload) ([]pairedRuns, error) {
	pauses, err := alternate(t.alternations, 2*len(t.quires), func(i int) (float64, error) {
		l, err := t.startLog(ctx, i/2, 3, 1)
		defer l.stop()
		if err != nil {
			return 0, err
		}
		pause, err := t.failoverPause(ctx, l, protocolOf(i))
		return pause.Seconds() * 1000, err
	})
	if err != nil {
		return nil, err
	}
	results := pairNeighbours(pauses)
	for i, r := range results {
		t.notes = append(t.notes, fmt.Sprintf("kafka/failover, binary %s: pauses of %.0f to %.0f ms",
			binaryLabel(i), slices.Min(r.measured), slices.Max(r.measured)))
	}
	return results, nil
}

// failoverPause writes one record at a time, kills the leader, and returns the time until the next record is acknowledged.
func (t *targetRun) failoverPause(ctx context.Context, l *partitionedLog, p protocol) (time.Duration, error) {
	ctx, cancel := withTimeout(ctx, t.killAfter+2*serverTimeout)
	defer cancel(nil)
	c, err := l.dialLog(ctx, p)
	if err != nil {
		return 0, err
	}
	write := func() error {
		if err := l.send(ctx, c, 1, false); err != nil {
			return err
		}
		return c.flush(ctx)
	}
	for start := time.Now(); l.sent == 0 || time.Since(start) < t.killAfter; {
		if err := write(); err != nil {
			return 0, err
		}
	}
	leader, err := l.leaderOf(ctx, logTopic)
	if err != nil {
		return 0, err
	}
	killed := time.Now()
	l.deployment[leader.node].stop()
	l.deployment = slices.Delete(l.deployment, leader.node, leader.node+1)
	if err := write(); err != nil {
		return 0, err
	}
	pause := time.Since(killed)
	return pause, l.checkCount(ctx, 1)
}
