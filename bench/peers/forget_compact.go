package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// compactionGrace is the age below which Quire does not compact a record, with default settings.
	compactionGrace = 10 * time.Second
	// maintenanceDelay is long enough for Quire to start the background work that is due.
	maintenanceDelay = 3 * time.Second

	passesMetric    = "quire_partition_compactions_total"
	readBytesMetric = "quire_rewrite_read_bytes_total"
)

func compactPolicy() map[string]string { return map[string]string{"cleanup.policy": "compact"} }

// settledSize compares the files of a compacted topic with those of a topic that has each key once, and the peak memory with the budget.
func (f *forgetRun) settledSize(ctx context.Context, brokers deployments) (rows []targetRow, err error) {
	for i, d := range brokers {
		empty := d[0].segmentBytes()
		if _, _, err := f.loadSealed(ctx, d, f.keys); err != nil {
			return nil, err
		}
		live := d[0].segmentBytes() - empty
		l, err := f.loadLog(ctx, d, updateSeries{keys: f.keys, records: f.updates}, compactPolicy())
		if err != nil {
			return nil, err
		}
		took, err := l.awaitSettled(ctx)
		if err != nil {
			return nil, err
		}
		settled := d[0].segmentBytes() - live - empty
		remaining, verifyErr := l.verify(ctx)
		passes, metricErr := d[0].metric(ctx, passesMetric)
		peak, err := peakMemory(d[0].pid)
		if err := errors.Join(verifyErr, metricErr, err); err != nil {
			return nil, err
		}
		f.notes = append(f.notes, fmt.Sprintf("settle, %s: %d of %d records remain %.0f s after the last write; passes: %.0f",
			binaryLabel(i), remaining, f.updates, took.Seconds(), passes))
		mebibytes := func(n int64) []float64 { return []float64{float64(n) / (1 << 20)} }
		rows = append(rows,
			targetRow{atMost("settle: disk", " MiB", 3), binaryLabel(i), pairedRuns{mebibytes(settled), mebibytes(live)}},
			targetRow{atMost("settle: peak memory", " MiB", 1), binaryLabel(i), pairedRuns{mebibytes(int64(peak)), []float64{forgetMemoryMiB}}})
	}
	return rows, nil
}

// awaitSettled waits until Quire has stopped compacting and deleting, and returns how long it went on.
func (l *updateLog) awaitSettled(ctx context.Context) (time.Duration, error) {
	type progress struct {
		read        float64
		open, clean uint64
		files       int
	}
	var last progress
	start, changed := time.Now(), time.Now()
	err := poll(ctx, func() error {
		r, rangeErr := onlyRange(ctx, l.native, l.topic)
		read, err := l.brokers[0].metric(ctx, readBytesMetric)
		if err := errors.Join(rangeErr, err); err != nil {
			return err
		}
		if now := (progress{read, r.Open.UserBefore, r.Compacted().Clean, len(l.brokers[0].segmentFiles("*"))}); now != last {
			last, changed = now, time.Now()
		}
		wait := maintenanceDelay
		if last.clean < uint64(l.records) {
			wait += compactionGrace
		}
		if time.Since(changed) < wait {
			return errors.New("the topic has not settled")
		}
		return nil
	})
	return changed.Sub(start), err
}

// passBesideKafka compares the brokers' CPU time for one pass over the same records.
func (f *forgetRun) passBesideKafka(ctx context.Context, brokers deployments) ([]targetRow, error) {
	version, err := f.apache.version(ctx)
	if err != nil {
		return nil, err
	}
	f.apache.extraConfig = "log.cleaner.backoff.ms=200\n" // by default, the cleaner looks for work every 15 s
	kafka, err := f.apache.start(ctx, f.dir, 1, nil)
	defer deployments{kafka}.stop()
	if err != nil {
		return nil, err
	}
	for range f.warmPasses {
		if _, err := f.passCPU(ctx, kafka, f.logRecords); err != nil {
			return nil, fmt.Errorf("warm-up: %w", err)
		}
	}
	systems := append(slices.Clone(brokers), kafka)
	seconds, err := alternate(f.passes, len(systems), func(i int) (float64, error) {
		cpu, err := f.passCPU(ctx, systems[i], f.updates)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", systems[i][0].name, err)
		}
		return cpu.Seconds(), nil
	})
	if err != nil {
		return nil, err
	}
	f.notes = append(f.notes, fmt.Sprintf("pass: %d records, beside Apache Kafka %s; rounds: %d", f.updates, version, f.passes))
	return rowsBesideLast(atMost("pass: CPU time", " s", 1), seconds), nil
}

// passCPU returns a broker's CPU time for compacting a new log, without that of a JVM's compilers.
func (f *forgetRun) passCPU(ctx context.Context, d deployment, records int) (time.Duration, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l, compacted, err := f.loadSealed(ctx, d, records)
	if err != nil {
		return 0, err
	}
	configs := compactPolicy()
	if l.native != nil {
		// This shortens the grace to a second. All segments must be that old, or there would be two passes.
		configs["max.compaction.lag.ms"] = "2000"
		if err := sleep(ctx, time.Second); err != nil {
			return 0, err
		}
	}
	s, err := l.measure(func() (int, error) {
		if err := l.alter(ctx, configs); err != nil {
			return 0, err
		}
		return records, poll(ctx, compacted)
	})
	if err != nil {
		return 0, err
	}
	cpu := s.cpu - l.result.compiling
	f.logf("pass over %d records on %s, %.1f s: %.2f s of CPU time, and %.2f s compiling",
		records, d[0].name, s.elapsed.Seconds(), cpu.Seconds(), l.result.compiling.Seconds())
	return cpu, l.verifyAndDelete(ctx, f.keys)
}

// loadSealed loads a log with compaction off, and seals its segments. The function compacted returns an error until they have been
// compacted and their old files are gone.
func (f *forgetRun) loadSealed(ctx context.Context, d deployment, records int) (l *updateLog, compacted func() error, err error) {
	const segmentAge = 30 * time.Minute
	configs := map[string]string{"segment.ms": fmt.Sprint(segmentAge.Milliseconds())}
	if l, err = f.loadLog(ctx, d, updateSeries{keys: f.keys, records: records}, configs); err != nil {
		return nil, nil, err
	}
	if l.native == nil { // Kafka rolls by the timestamp of the next record
		next := l.extraRecord(0)
		next.Timestamp = time.Now().Add(segmentAge + time.Minute)
		return l, l.checkKafkaCompacted, l.kafka.client.ProduceSync(ctx, next).FirstErr()
	}
	if err := l.alter(ctx, map[string]string{"segment.ms": "1000"}); err != nil {
		return nil, nil, err
	}
	var r *catalog.Range
	err = poll(ctx, func() (err error) {
		if r, err = onlyRange(ctx, l.native, l.topic); err == nil && r.Open.UserBefore < uint64(records) {
			err = errors.New("the last segment is not sealed")
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	return l, func() error { return l.checkQuireCompacted(ctx, r.Segments) }, l.alter(ctx, configs)
}

func (l *updateLog) checkQuireCompacted(ctx context.Context, inputs []catalog.SealedSegment) error {
	r, err := onlyRange(ctx, l.native, l.topic)
	if err != nil {
		return err
	}
	if clean := r.Compacted().Clean; clean < uint64(l.records) {
		return fmt.Errorf("only %d of %d records are compacted", clean, l.records)
	}
	for _, input := range inputs {
		kept := slices.ContainsFunc(r.Segments, func(g catalog.SealedSegment) bool { return g.ID == input.ID })
		if !kept && l.brokers[0].segmentFiles(fmt.Sprintf("%016x-*", uint64(input.ID))) != nil {
			return errors.New("replaced segments remain")
		}
	}
	return nil
}

func (l *updateLog) checkKafkaCompacted() error {
	dir := l.brokers[0].dir
	checkpoint, err := os.ReadFile(filepath.Join(dir, "cleaner-offset-checkpoint"))
	if err != nil {
		return err
	}
	if !strings.Contains(string(checkpoint), fmt.Sprintf("%s 0 %d\n", l.topic, l.records)) {
		return fmt.Errorf("the cleaner's checkpoint is %q", checkpoint)
	}
	replaced, err := filepath.Glob(filepath.Join(dir, l.topic+"-0", "*.deleted"))
	if replaced != nil {
		return errors.New("replaced segments remain")
	}
	return err
}

// segmentFiles returns the segment and index files of a Quire broker that match a pattern.
func (n node) segmentFiles(pattern string) []string {
	files, _ := filepath.Glob(filepath.Join(n.dir, "data", "segments", pattern)) // fails only for a malformed pattern
	return files
}

// segmentBytes returns the size of all those files, so that a file that the catalog has forgotten counts too.
func (n node) segmentBytes() (total int64) {
	for _, file := range n.segmentFiles("*") {
		if info, err := os.Stat(file); err == nil { // it may have been deleted since
			total += info.Size()
		}
	}
	return total
}

// metric returns the value of a Quire broker's metric that has no labels.
func (n node) metric(ctx context.Context, name string) (float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.addrs[protocolHTTP]+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if value, found := strings.CutPrefix(lines.Text(), name+" "); found {
			return strconv.ParseFloat(value, 64)
		}
	}
	return 0, fmt.Errorf("%s has no metric %s (%s)", n.name, name, resp.Status)
}
