package main

import (
	"context"
	"fmt"
	"time"

	"github.com/quirelog/quire/client"
)

// segmentBytesPerKey exceeds the size of a compressed event, so that a segment has room for a record of every key.
const segmentBytesPerKey = 192

// manyKeysBesideOne compares the erasure of many keys in one request with that of a single key, each in a new log.
func (f *forgetRun) manyKeysBesideOne(ctx context.Context, brokers deployments) (rows []targetRow, err error) {
	samples, err := alternate(f.alternations, 2*len(brokers), func(i int) (sample, error) {
		return f.measureErasure(ctx, brokers[i/2], [...]int{f.erasedKeys, 1}[i%2])
	})
	add := func(s shape, value func(sample) time.Duration) {
		seconds := make([][]float64, len(samples))
		for i, rounds := range samples {
			for _, r := range rounds {
				seconds[i] = append(seconds[i], value(r).Seconds())
			}
		}
		for i, pair := range pairNeighbours(seconds) {
			rows = append(rows, targetRow{s, binaryLabel(i), pair})
		}
	}
	add(atMost("erase: time", " s", 1.5), func(s sample) time.Duration { return s.elapsed })
	add(shape{name: "erase: CPU time", unit: " s"}, func(s sample) time.Duration { return s.cpu })
	return rows, err
}

func (f *forgetRun) measureErasure(ctx context.Context, d deployment, keys int) (s sample, err error) {
	l, err := f.loadSpread(ctx, d)
	if err != nil {
		return s, err
	}
	var sweep period
	s, err = l.measure(func() (_ int, err error) {
		sweep, _, err = l.erase(ctx, keys)
		return keys, err
	})
	if err != nil {
		return s, err
	}
	f.logf("erasure of %d of %d keys on %s: swept after %.1f s, done after %.1f s", keys, f.keys, d[0].name, sweep.length().Seconds(), s.elapsed.Seconds())
	return s, l.verifyAndDelete(ctx, l.unerasedRecords())
}

// loadSpread loads a log in which every sealed segment has every key.
func (f *forgetRun) loadSpread(ctx context.Context, d deployment) (*updateLog, error) {
	configs := map[string]string{"segment.bytes": fmt.Sprint(max(f.keys*segmentBytesPerKey, 1<<20))}
	l, err := f.loadLog(ctx, d, updateSeries{keys: f.keys, records: f.logRecords, cyclic: true}, configs)
	if err != nil {
		return nil, err
	}
	r, err := onlyRange(ctx, l.native, l.topic)
	if err != nil {
		return nil, err
	}
	for _, g := range r.Segments {
		if g.Users < uint64(f.keys) {
			return nil, fmt.Errorf("a segment has only %d of the %d keys", g.Users, f.keys)
		}
	}
	return l, nil
}

// erase erases n keys, evenly spaced so that they lie in as many batches as possible. Both periods begin with the request.
func (l *updateLog) erase(ctx context.Context, n int) (sweep, whole period, err error) {
	var keys [][]byte
	for i := range n {
		key := l.keys - 1 - i*l.keys/n // the last key of a cycle is in the open segment too
		keys, l.erased[key] = append(keys, l.events.keys[key]), true
	}
	start := time.Now()
	requested, err := l.native.EraseKeys(ctx, l.topic, keys...)
	if err != nil {
		return sweep, whole, err
	}
	err = poll(ctx, func() error { // AwaitKeyErasure polls too rarely to time an erasure
		e, err := l.native.KeyErasure(ctx, l.topic, requested.Number)
		if err != nil {
			return err
		}
		if e.Stage != client.ErasingLog && sweep.to.IsZero() {
			sweep = periodSince(start)
		}
		if !e.Done() {
			return fmt.Errorf("the erasure is not done: %+v", e)
		}
		return nil
	})
	return sweep, periodSince(start), err
}

func (l *updateLog) unerasedRecords() (n int) {
	for offset := range l.records {
		if !l.erased[l.keyAt(offset)] {
			n++
		}
	}
	return n
}
