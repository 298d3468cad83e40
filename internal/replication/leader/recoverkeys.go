package leader

import (
	"bytes"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Workers replays a log in parallel, with each worker handling a subset of the keys.
type Workers struct {
	Count int
	// Each calls work concurrently for workers 0 to count-1, and returns when all calls have.
	Each func(count int, work func(worker int) error) error
}

// minParallelReplayRecords is the log size below which a parallel replay gains nothing.
const minParallelReplayRecords = 200_000

// segmentSpan is a segment to replay, with its range and its readable end.
type segmentSpan struct {
	in  *catalog.Range
	g   catalog.OpenSegment
	end ident.Offset
}

// Keys rebuilds the key index by replaying the logs of the range and its ancestors. It skips the range's open
// segment, which is added when the leader starts serving. It returns nil for a topic that is not read by key.
func (x *Recovery) Keys(maps SegmentMaps) (*KeyIndex, error) {
	t, cr := x.Topic, x.Range
	index := NewKeyIndex(t, cr.ID, cr.KeyRange)
	if index == nil {
		return nil, nil
	}
	lineage := t.Lineage(cr)
	if x.broken == ruleKeyInherit {
		lineage = []*catalog.Range{cr}
	}
	var log []segmentSpan
	for _, in := range lineage {
		for _, g := range in.All() {
			if in != cr || cr.Open == nil || g.ID != cr.Open.ID {
				log = append(log, segmentSpan{in, g, x.Log.End(in, &g)})
			}
		}
	}
	if index.Log.Index == nil {
		maps = nil
	}
	f := x.newReplay(index.Index, log)
	for i := range log {
		s := &log[i]
		if err := f.begin(keyindex.Extent{Range: s.in.ID, KeyRange: s.in.KeyRange, Epoch: s.g.Epoch, Base: s.g.Base}); err != nil {
			return nil, err
		}
		if maps != nil {
			maps.Begin(s.g.ID, s.g.Base)
		}
		for list, err := range x.Log.Read(s.in, &s.g, s.g.Base, s.end) {
			if err == nil {
				err = f.replay(list)
			}
			for i := 0; err == nil && maps != nil && i < len(list); i++ {
				err = maps.Append(s.g.ID, list[i])
			}
			if err != nil {
				return nil, err
			}
		}
	}
	keyindex.Join(f.parts)
	return index, nil
}

// parallelReplay replays a log into an index that is partitioned by key, with one worker per partition.
type parallelReplay struct {
	workers *Workers
	parts   []*keyindex.Index
	readers []batch.Reader
}

func (x *Recovery) newReplay(index *keyindex.Index, log []segmentSpan) *parallelReplay {
	f := &parallelReplay{workers: x.Workers, parts: []*keyindex.Index{index}}
	records := ident.Offset(0)
	for i := range log {
		records += log[i].end - log[i].g.Base
	}
	if x.Workers != nil && x.Workers.Count > 1 && records >= minParallelReplayRecords {
		f.parts = index.Parts(x.bounds(log, records, x.Workers.Count))
	}
	f.readers = make([]batch.Reader, len(f.parts))
	return f
}

// bounds samples the log and returns the keys at which to divide the key index among the replay workers. A poor
// sample only unbalances the workers.
func (x *Recovery) bounds(log []segmentSpan, records ident.Offset, parts int) (bounds [][]byte) {
	const batches, each = 32, 64
	var keys [][]byte
	for i := range log {
		s := &log[i]
		for at := s.g.Base; at < s.end; at += records/batches + 1 {
			for list, err := range x.Log.Read(s.in, &s.g, at, at+1) {
				var r batch.Reader
				if err == nil && len(list) > 0 && r.Reset(list[0]) == nil {
					for r.Next() {
						if key := r.Record().Key; len(key) > 0 {
							keys = append(keys, bytes.Clone(key))
						}
						r.Skip(int(r.Header().Count) / each)
					}
				}
				break
			}
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	keys = slices.CompactFunc(keys, bytes.Equal)
	for i := 1; i < parts && len(keys) >= parts; i++ {
		bounds = append(bounds, keys[i*len(keys)/parts])
	}
	return bounds
}

func (f *parallelReplay) begin(e keyindex.Extent) error {
	for _, x := range f.parts {
		if err := x.BeginExtent(e); err != nil {
			return err
		}
	}
	return nil
}

// replay applies the batches to every worker's partition of the key index.
func (f *parallelReplay) replay(list [][]byte) error {
	work := func(i int) error {
		for _, b := range list {
			if err := f.readers[i].Reset(b); err != nil {
				return err
			}
			if err := f.parts[i].Replay(&f.readers[i]); err != nil {
				return err
			}
		}
		return nil
	}
	if len(f.parts) == 1 {
		return work(0)
	}
	return f.workers.Each(len(f.parts), work)
}
