package redisstreams

import (
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
)

// A full disk may have no space for a copy of all streams. But XTRIM removes the oldest entries, so the start of the log
// often holds few live ones. This file frees such a prefix. A stream with entries in it is rewritten. Any other stream with
// records in it only gets a checkpoint, as before retention.

// footprint describes the part of the log that a stream needs.
type footprint struct {
	key []byte
	// first is the version of the stream's first record, and oldest that of its oldest live entry, or zero if it has none.
	first, oldest keyindex.Version
	// bytes is the size of a rewrite.
	bytes int64
}

// cutDeadPrefix makes the most profitable prefix of the log redundant, if there is one, and records that in l.
func (s *Store) cutDeadPrefix(l *logState) error {
	t := l.topic
	info := t.Info()
	if info.Settings.Weak() {
		return nil // a failover could lose a checkpoint
	}
	streams, err := s.footprints(t)
	if err != nil {
		return err
	}
	end := bestPrefix(info, streams, t.HasSpaceToCopy)
	if end == (keyindex.Version{}) {
		return nil
	}
	var rewrites errgroup.Group
	rewrites.SetLimit(maxConcurrentRewrites)
	for _, f := range streams {
		if f.first.Compare(end) < 0 {
			job := rewriteJob{topic: t.Name(), key: f.key, entries: f.oldest.Compare(end) < 0, after: end, always: true, frees: true}
			rewrites.Go(func() error { return s.rewrite(job) })
		}
	}
	if err := rewrites.Wait(); err != nil {
		return err
	}
	l.cut, l.before, l.redundant = info, end, true
	return nil
}

// footprints returns the footprints of the topic's streams, ordered by their oldest live entry.
func (s *Store) footprints(t *topics.Topic) (streams []footprint, err error) {
	first := map[string]keyindex.Version{}
	err = s.scan(t, func(r *record.Record, at keyindex.Version) error {
		if _, seen := first[string(r.Key)]; !seen {
			first[string(r.Key)] = at
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for key, at := range first {
		f := footprint{key: []byte(key), first: at}
		if err := s.do(t.Name(), f.key, func(t *Txn) { f.oldest, f.bytes = t.Footprint() }); err != nil {
			return nil, err
		}
		streams = append(streams, f)
	}
	slices.SortFunc(streams, func(a, b footprint) int { return a.oldest.Compare(b.oldest) })
	return streams, nil
}

// bestPrefix returns the version before which deleting the sealed segments gains the most space, counting the streams that
// must be copied. It considers only prefixes whose copies fit, and returns zero if none gains minReclaimBytes.
func bestPrefix(info *catalog.Topic, streams []footprint, fits func(bytes uint64) bool) (best keyindex.Version) {
	type segment struct {
		end   keyindex.Version
		bytes int64
	}
	var segments []segment
	for _, cr := range info.Ranges {
		for i := range cr.Segments {
			g := &cr.Segments[i]
			segments = append(segments, segment{keyindex.Version{Epoch: g.Epoch, Offset: g.End}, int64(g.Bytes)})
		}
	}
	slices.SortFunc(segments, func(a, b segment) int { return a.end.Compare(b.end) })
	freed, copied, bestGain := int64(0), int64(0), int64(minReclaimBytes)
	for _, g := range segments {
		for freed += g.bytes; len(streams) > 0 && streams[0].oldest.Compare(g.end) < 0; streams = streams[1:] {
			copied += streams[0].bytes
		}
		if freed-copied > bestGain && fits(uint64(copied)) {
			best, bestGain = g.end, freed-copied
		}
	}
	return best
}
