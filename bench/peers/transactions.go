package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/internal/cli/delay"
)

// transactionsCommand is the name of the subcommand that measures Kafka's transactions.
const transactionsCommand = "transactions"

// syncedTxnConfig makes Kafka sync every write, including those to its log of transactions, and sizes that log for the cluster.
const syncedTxnConfig = `log.flush.interval.messages=1
transaction.state.log.replication.factor=%d
transaction.state.log.min.isr=%d
`

// txnShape compares two workloads on Quire, or, without a baseline, one workload on Quire and on Apache Kafka.
type txnShape struct {
	name               string
	ratio              float64
	measured, baseline *txnWorkload
	rate               func(eventResult) float64
}

// Name returns the name by which the -only flag selects this benchmark.
func (s txnShape) Name() string { return s.name }

func txnShapes() []txnShape {
	const records = 10
	small := func(producers int) *txnWorkload {
		return &txnWorkload{producers: producers, partitions: 3, records: records, opts: []kgo.Opt{
			kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ManualFlushing(),
		}}
	}
	batches := func(w txnWorkload) *txnWorkload {
		w.producers, w.partitions, w.records, w.opts = 1, 12, recordsPerStep, []kgo.Opt{kgo.ProducerBatchCompression(kgo.Lz4Compression())}
		return &w
	}
	writes := func(r eventResult) float64 { return r.write.perSecond() }
	commits := func(r eventResult) float64 { return writes(r) / records }
	reads := func(r eventResult) float64 { return r.read.perSecond() }
	return []txnShape{
		{"commits/one-producer", 1, small(1), nil, commits},
		{"commits/32-producers", 1, small(32), nil, commits},
		{"batches", 0.8, batches(txnWorkload{length: 100 * time.Millisecond}), batches(txnWorkload{plain: true, length: untilEnd}), writes},
		{"replay", 0.8, batches(txnWorkload{length: 20 * time.Millisecond, abortEvery: 10}), batches(txnWorkload{plain: true, length: 20 * time.Millisecond}), reads},
	}
}

// txnRun holds the state of the transactions subcommand.
type txnRun struct {
	apacheRun
	kafka deployment
	// brokers has a cluster for each Quire binary.
	brokers deployments
}

// runTransactions implements the transactions subcommand. A missed target is reported in the table and is not an error.
func runTransactions(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	var t txnRun
	t.alternations, t.duration, t.keys, t.progress = 5, time.Second, eventKeys, stderr
	flags := t.newFlags(transactionsCommand, stderr)
	t.addClusterFlags(flags)
	t.apache.addFlags(flags)
	flags.DurationVar(&t.warmUpLimit, "warm-up", 75*time.Second, "longest warm-up of Kafka")
	return runChosen(&t.settings, flags, args, txnShapes(), stdout, func(chosen []txnShape) (failures error) {
		t.network = delay.NewNetwork(t.networkDelay)
		defer t.network.Close()
		defer func() { append(t.brokers, t.kafka).stop() }()
		if err := t.start(ctx, chosen, stdout); err != nil {
			return err
		}
		var rows []targetRow
		for _, s := range chosen {
			pairs, err := t.measureShape(ctx, s)
			for i, pair := range pairs {
				rows = append(rows, targetRow{shape{name: s.name, unit: "/s", target: target{ratio: s.ratio}}, binaryLabel(i), pair})
			}
			failures = errors.Join(failures, err)
		}
		return errors.Join(t.print(stdout, rows), failures)
	})
}

// start starts and warms the brokers that the shapes need.
func (t *txnRun) start(ctx context.Context, chosen []txnShape, stdout io.Writer) (err error) {
	if t.events, err = loadEvents(); err != nil {
		return err
	}
	if err := t.locateServers(ctx, nil, stdout); err != nil {
		return err
	}
	if slices.ContainsFunc(chosen, func(s txnShape) bool { return s.baseline == nil }) {
		if err := t.startKafka(ctx, stdout); err != nil {
			return err
		}
	}
	t.brokers, err = t.startQuires(ctx, func(d deployment) (eventResult, error) { return t.runWorkload(ctx, "warm-up", chosen[0].measured, d) })
	return err
}

// startKafka warms Kafka with many producers, which run the same code as one, and more often.
func (t *txnRun) startKafka(ctx context.Context, stdout io.Writer) error {
	version, err := t.apache.version(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(stdout, "baseline of the commits: Apache Kafka %s; nodes: %d; network delay: %s\n", version, t.nodes, t.networkDelay)
	t.apache.extraConfig = fmt.Sprintf(syncedTxnConfig, t.nodes, t.nodes/2+1)
	if t.kafka, err = t.apache.start(ctx, t.dir, t.nodes, t.network); err != nil {
		return err
	}
	busiest := choose(txnShapes(), "32-producers")[0].measured
	w, err := warm(t.warmUpLimit, func() (eventResult, error) { return t.runWorkload(ctx, "warm-up", busiest, t.kafka) })
	if err == nil {
		t.notes = append(t.notes, fmt.Sprint("Kafka's warm-up: ", w))
	}
	return err
}

// measureShape returns the results of each Quire binary.
func (t *txnRun) measureShape(ctx context.Context, s txnShape) ([]pairedRuns, error) {
	rates, err := alternate(t.alternations, 2*len(t.brokers), func(i int) (float64, error) {
		name, w, d := s.name, s.measured, t.brokers[i/2]
		if i%2 == 1 && s.baseline == nil {
			d = t.kafka
		} else if i%2 == 1 {
			name, w = "baseline of "+name, s.baseline
		}
		r, err := t.runWorkload(ctx, name, w, d)
		return s.rate(r), err
	})
	return pairNeighbours(rates), err
}

func (t *txnRun) runWorkload(ctx context.Context, name string, w *txnWorkload, d deployment) (eventResult, error) {
	return t.withProgress(name, d, func() (eventResult, error) { return w.run(ctx, d, t.events, t.duration) })
}
