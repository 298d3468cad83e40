package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// streamIndex lists the keys of a log whose meaning depends on where or when their records were appended. A restore into
// a running cluster appends the records again, which changes both.
//
// The newest record of a Durable Stream holds versions of earlier records, also of other keys if it is a fork. Older
// state records only separate the appends. So the records are copied unchanged, and one more state record with the
// translated versions is appended to each stream.
//
// In a Redis stream, an entry that was written through another protocol takes its ID from its append time. Such records
// get a header with the original time.
type streamIndex struct {
	durable   map[string]*durablestream.Stream
	redis     map[string]bool
	positions map[string]*positionMap
}

// indexStreams reads a log of the backup and finds its streams. Only a log with a key index can have any.
func (r *topicRestore) indexStreams(ctx context.Context, t *catalog.Topic) (*streamIndex, error) {
	x := &streamIndex{durable: map[string]*durablestream.Stream{}, redis: map[string]bool{}, positions: map[string]*positionMap{}}
	if !t.Settings.KeyIndex {
		return x, nil
	}
	for b, err := range r.Records(ctx, r.about, t) {
		if err != nil {
			return nil, err
		}
		for b.Next() {
			x.add(b.Record().Shared(), keyindex.VersionOf(b.Header(), b.Record()))
		}
		if err := cmp.Or(b.Err(), ctx.Err()); err != nil {
			return nil, err
		}
	}
	for _, s := range x.durable {
		for _, p := range partsOf(s) {
			if x.positions[p.Name] == nil {
				x.positions[p.Name] = &positionMap{}
			}
			x.positions[p.Name].request(p.Begin)
			x.positions[p.Name].request(endVersion(p))
		}
	}
	for _, m := range x.positions {
		m.sort()
	}
	return x, nil
}

func (x *streamIndex) add(rec record.Record, version keyindex.Version) {
	if hasHeader(&rec, redisstream.Header) && !x.redis[string(rec.Key)] {
		x.redis[string(rec.Key)] = true
	}
	// Skip records that hold no Durable Stream state. The record that lists a stream's forks also has the state
	// header, but holds only names; it is recognized by the zero byte in its key.
	if !hasHeader(&rec, durablestream.StateHeader) || slices.Contains(rec.Key, 0) {
		return
	}
	s := &durablestream.Stream{Name: string(rec.Key), At: durablestream.Offset(version)}
	if json.Unmarshal(rec.Value, &s.State) == nil {
		x.durable[s.Name] = s
	}
}

func hasHeader(rec *record.Record, name string) bool {
	return slices.ContainsFunc(rec.Headers, func(h record.Header) bool { return h.Key == name })
}

// partsOf returns the spans of records that make up a stream: those inherited from the streams it was forked
// from, followed by its own.
func partsOf(s *durablestream.Stream) []durablestream.Part {
	parts := s.After(durablestream.Offset{})
	if n := len(parts); n > 0 && !hasOwnEnd(s, parts[n-1]) {
		parts[n-1].End = parts[n-1].Offset(parts[n-1].Begin)
	}
	return parts
}

// hasOwnEnd reports whether a Durable Stream ends in records that were appended to the stream itself. That is
// false for a fork with no data of its own, which ends in the stream it was forked from.
func hasOwnEnd(s *durablestream.Stream, own durablestream.Part) bool {
	return s.End().Compare(own.Offset(own.Begin)) >= 0
}

// endVersion converts the end offset of p, one span of a Durable Stream's records, to the version of the
// corresponding log record.
func endVersion(p durablestream.Part) durablestream.Offset {
	return durablestream.Offset{Epoch: p.End.Epoch - min(p.Shift, p.End.Epoch), Offset: p.End.Offset}
}

// copy indexes a record of the backup, and returns the record to append to the restored log.
func (x *streamIndex) copy(rec record.Record, version keyindex.Version) record.Record {
	if m := x.positions[string(rec.Key)]; m != nil {
		m.seeOld(durablestream.Offset(version))
	}
	if x.redis[string(rec.Key)] && !rec.Deleted && !hasHeader(&rec, redisstream.Header) && !hasHeader(&rec, redisstream.TimeHeader) {
		appended := strconv.AppendInt(nil, max(rec.AppendTime.UnixMilli(), 0), 10)
		rec.Headers = append(slices.Clip(rec.Headers), record.Header{Key: redisstream.TimeHeader, Value: appended})
	}
	return rec
}

// relocate appends a new state record to each Durable Stream, in which the record versions refer to the
// restored log. All records must have been copied. It returns the names of the live streams that lack records.
func (x *streamIndex) relocate(ctx context.Context, c *client.Client, topic string) (incomplete []string, err error) {
	if len(x.durable) == 0 {
		return nil, nil
	}
	if err := x.readRestored(ctx, c, topic); err != nil {
		return nil, err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentKeys)
	for _, name := range slices.Sorted(maps.Keys(x.durable)) {
		state, complete := x.translate(x.durable[name])
		if !complete && !state.Deleted {
			incomplete = append(incomplete, name)
		}
		group.Go(func() error {
			value, err := json.Marshal(state)
			if err != nil {
				return err
			}
			rec := record.Record{Key: []byte(name), Value: value, Headers: []record.Header{{Key: durablestream.StateHeader, Value: []byte("state")}}}
			if _, err := c.AppendIf(ctx, topic, []record.Record{rec}, client.IfVersion(keyindex.Version(x.positions[name].last).String())); err != nil {
				return fmt.Errorf("update the offsets of stream %q: %w", name, err)
			}
			return nil
		})
	}
	return incomplete, group.Wait()
}

// readRestored reads the restored log to learn the new versions.
func (x *streamIndex) readRestored(ctx context.Context, c *client.Client, topic string) error {
	reading, err := c.Read(ctx, topic, client.FromStart())
	if err != nil {
		return err
	}
	for rec, err := range reading.All() {
		if err != nil {
			return err
		}
		if m := x.positions[string(rec.Key)]; m != nil {
			version, err := keyindex.ParseVersion(reading.Version())
			if err != nil {
				return err
			}
			m.seeNew(durablestream.Offset(version))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(x.positions)) {
		if m := x.positions[name]; m.newRecords != m.oldRecords {
			return status.New(status.ConditionFailed,
				"stream %q has %d records after %d were restored: stop its clients and run the restore again", name, m.newRecords, m.oldRecords)
		}
	}
	return nil
}

// translate returns the state of a stream in the restored log, and whether the backup has all of its records. Retention
// may have removed the oldest ones, and a fork may have been copied later than its source. The stream then consists of
// the records that exist.
func (x *streamIndex) translate(s *durablestream.Stream) (next durablestream.State, complete bool) {
	next, complete = s.State, true
	next.Data, next.Fork = 0, durablestream.Fork{}
	parts := partsOf(s)
	own := parts[len(parts)-1]
	for _, p := range parts[:len(parts)-1] {
		m := x.positions[p.Name]
		begin, found := m.find(p.Begin)
		if !found || begin.old != p.Begin && begin.old.Compare(endVersion(p)) > 0 {
			complete = false
			continue
		}
		end, found := m.find(endVersion(p))
		if !found {
			end.restored = m.last
		}
		complete = complete && found && begin.old == p.Begin
		p.Begin, p.Shift = begin.restored, next.Shift
		p.End = p.Offset(end.restored)
		// A fork inherits spans of records from its source, and its offsets must keep increasing across them.
		// So the records after this span get offsets in the next epoch, as they would in a newly created fork.
		next.Parts, next.Shift = append(next.Parts, p), p.End.Epoch+1
	}
	begin, _ := x.positions[s.Name].find(own.Begin)
	end, _ := x.positions[s.Name].find(endVersion(own))
	next.Begin, next.Tail = begin.restored, (&durablestream.Part{Shift: next.Shift}).Offset(end.restored)
	if !hasOwnEnd(s, own) && len(next.Parts) > 0 {
		next.Tail = next.Parts[len(next.Parts)-1].End
	}
	next.Origin = x.translateOrigin(s)
	return next, complete && begin.old == own.Begin
}

// translateOrigin returns the version, in the restored log, of the first record of the stream that s was forked
// from. It returns zero if s is not a fork, or if the source's name now belongs to another stream.
func (x *streamIndex) translateOrigin(s *durablestream.Stream) durablestream.Offset {
	if s.Asked == nil {
		return durablestream.Offset{}
	}
	source := x.durable[s.Asked.From]
	if source == nil || !s.IsForkOf(source) {
		return durablestream.Offset{}
	}
	begin, _ := x.positions[source.Name].find(s.Origin)
	return begin.restored
}
