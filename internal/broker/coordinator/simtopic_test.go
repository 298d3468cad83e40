package coordinator_test

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// simTopic is the simulated topic. Each batch has one record, which is identified by its unique append time.
// The fields are guarded by world.mu.
type simTopic struct {
	graph cursors.Graph
	logs  map[ident.RangeID][]*simRecord
	all   []*simRecord // in append order
	// messages holds the append time of each message ID. window is the duplicate window, or 0 for an unlimited one.
	messages map[string]time.Time
	window   time.Duration
	clock    ident.Timestamp
	news     chan struct{} // closed and replaced with each append
}

type simRecord struct {
	batch     []byte
	name      ident.Timestamp
	key       string
	value     string
	notBefore ident.Timestamp
	place     keyindex.Place
	gone      bool // removed by retention
	again     bool // appended by a redrive
}

var simTopicID = ident.TopicID{1}

func newSimTopic() *simTopic {
	s := &simTopic{
		graph: cursors.Graph{Next: 1}, logs: map[ident.RangeID][]*simRecord{}, messages: map[string]time.Time{}, news: make(chan struct{}),
	}
	s.add(keyspace.Full())
	return s
}

func (s *simTopic) add(keyRange keyspace.KeyRange) ident.RangeID {
	id := s.graph.Next
	s.graph.Ranges = append(s.graph.Ranges, cursors.Range{ID: id, KeyRange: keyRange, First: ident.Epoch(id), StartEpoch: ident.Epoch(id)})
	s.graph.Next++
	return id
}

// activeRanges returns the ranges that accept appends, in key order.
func (s *simTopic) activeRanges() (list []*cursors.Range) {
	for i := range s.graph.Ranges {
		if r := &s.graph.Ranges[i]; !r.Sealed {
			list = append(list, r)
		}
	}
	slices.SortFunc(list, func(a, b *cursors.Range) int {
		if a.KeyRange.First < b.KeyRange.First {
			return -1
		}
		return 1
	})
	return list
}

func (s *simTopic) end(r *cursors.Range, children ...ident.RangeID) {
	r.Sealed, r.End, r.Children = true, ident.Offset(len(s.logs[r.ID])), children
}

// split splits an active range in two.
func (s *simTopic) split(activeRange int) {
	r := s.activeRanges()[activeRange]
	keyRange := r.KeyRange
	if at, ok := keyRange.Middle(); ok {
		s.end(r, s.graph.Next, s.graph.Next+1)
		s.add(keyspace.KeyRange{First: keyRange.First, Last: at - 1})
		s.add(keyspace.KeyRange{First: at, Last: keyRange.Last})
	}
}

func (s *simTopic) merge(activeRange int) {
	left, right := s.activeRanges()[activeRange], s.activeRanges()[activeRange+1]
	keyRange := keyspace.KeyRange{First: left.KeyRange.First, Last: right.KeyRange.Last}
	s.end(left, s.graph.Next)
	s.end(right, s.graph.Next)
	s.add(keyRange)
}

// retain simulates retention by removing the first n records of a range.
func (s *simTopic) retain(i, n int) {
	r := &s.graph.Ranges[i]
	log := s.logs[r.ID]
	for ; n > 0 && int(r.Start) < len(log); n-- {
		log[r.Start].gone = true
		r.Start++
	}
}

// append returns nil for a duplicate message.
func (s *simTopic) append(b []byte) (*simRecord, error) {
	var r batch.Reader
	if err := r.Reset(b); err != nil {
		return nil, err
	}
	if !r.Next() {
		return nil, r.Err()
	}
	v, id := r.Record(), ""
	for key, value := range v.Headers() {
		if string(key) == record.MessageIDHeader {
			id = string(value)
		}
	}
	if at, ok := s.messages[id]; id != "" && ok && (s.window == 0 || time.Since(at) < s.window) {
		return nil, nil
	}
	s.messages[id] = time.Now()
	s.clock = max(s.clock+1, now())
	rec := &simRecord{name: s.clock, key: string(v.Key), value: string(v.Value), notBefore: v.NotBefore, again: id != ""}
	for _, activeRange := range s.activeRanges() {
		if activeRange.KeyRange.Contains(keyspace.PositionOf(v.Key)) {
			rec.place = keyindex.Place{Range: activeRange.ID, Offset: ident.Offset(len(s.logs[activeRange.ID]))}
		}
	}
	rec.batch = slices.Clone(b)
	batch.Stamp{
		Epoch: ident.Epoch(rec.place.Range), Base: rec.place.Offset, UserBefore: uint64(rec.place.Offset), AppendTime: rec.name,
	}.Apply(rec.batch)
	s.logs[rec.place.Range], s.all = append(s.logs[rec.place.Range], rec), append(s.all, rec)
	close(s.news)
	s.news = make(chan struct{})
	return rec, nil
}

func now() ident.Timestamp { return ident.Timestamp(time.Now().UnixMicro()) }

// read returns up to most records from the cursor at, and reports whether it found anything.
func (s *simTopic) read(at cursors.Cursor, most int) (d logreader.Delivery, any bool, err error) {
	f, err := s.graph.Normalize(at)
	if err != nil {
		return d, false, status.New(status.CursorInvalid, "%w", err)
	}
	start := f.Cursor
	start.Entries = slices.Clone(start.Entries)
	gap := uint64(0)
	for i := range start.Entries {
		e := &start.Entries[i]
		r, ok := s.graph.Find(e.Place.Range)
		if !ok {
			continue
		}
		for ; e.Place.Offset < r.Start; e.Place.Offset++ {
			if s.belongs(r, e, s.logs[r.ID][e.Place.Offset]) {
				gap++
			}
		}
	}
	next := start
	next.Entries = slices.Clone(start.Entries)
	ended := true
	for _, p := range s.graph.Parts(&start) {
		entries := append([]int{p.Entry}, p.More...)
		r, _ := s.graph.Find(start.Entries[p.Entry].Place.Range)
		place := start.Entries[p.Entry].Place
		for log := s.logs[r.ID]; int(place.Offset) < len(log) && most > 0 && (p.Until == 0 || place.Offset < p.Until); place.Offset++ {
			for _, i := range entries {
				if s.belongs(r, &start.Entries[i], log[place.Offset]) {
					d.Slices = append(d.Slices, logreader.Slice{Batch: log[place.Offset].batch, Take: 1, Entry: i})
					most--
				}
			}
		}
		for _, i := range entries {
			next.Entries[i].Place = place
		}
		ended = ended && !r.Sealed && int(place.Offset) == len(s.logs[r.ID])
	}
	if f, err = s.graph.Normalize(next); err != nil {
		return d, false, err
	}
	if gap > 0 {
		d.Gap = &logreader.Gap{Reason: logreader.GapRetention, Records: gap, Known: true}
	}
	d.Start, d.Cursor, d.AtEnd = start.Encode(), f.Cursor.Encode(), ended && slices.Equal(f.Entries, next.Entries)
	return d, len(d.Slices) > 0 || gap > 0, nil
}

// belongs reports whether rec, a record of r, is within the key range of the cursor entry e.
func (s *simTopic) belongs(r *cursors.Range, e *cursors.Entry, rec *simRecord) bool {
	return e.KeyRange.Contains(cursors.Position(r.KeyRange, []byte(rec.key), rec.place.Offset))
}

// lag counts the records after the cursor at.
func (s *simTopic) lag(at cursors.Cursor) (lag logreader.Lag, err error) {
	for {
		d, any, err := s.read(at, 1<<30)
		if err != nil || !any && d.AtEnd {
			return lag, err
		}
		lag.Records += uint64(len(d.Slices))
		if at, err = cursors.Decode(d.Cursor); err != nil {
			return lag, err
		}
	}
}

// endCursor returns the cursor after the last record.
func (s *simTopic) endCursor(at cursors.Cursor) (cursors.Cursor, error) {
	for {
		d, any, err := s.read(at, 1<<30)
		if err == nil {
			at, err = cursors.Decode(d.Cursor)
		}
		if err != nil || !any && d.AtEnd {
			return at, err
		}
	}
}

// The following methods implement the topic operations of coordinator.Broker.

func (b *simBroker) TopicID(string) (ident.TopicID, error)    { return simTopicID, nil }
func (b *simBroker) TopicName(ident.TopicID) (string, bool)   { return "t", true }
func (b *simBroker) QueueTopic(string) (ident.TopicID, error) { return simTopicID, nil }

func (b *simBroker) Ranges(string) (int, error) {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	return len(b.w.topic.activeRanges()), nil
}

func (b *simBroker) MergeTopic(context.Context, string) error {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	if n := len(b.w.topic.activeRanges()); n > 1 {
		b.w.topic.merge(b.rng.IntN(n - 1))
	}
	return nil
}

func (b *simBroker) Deletions() uint64          { return 0 }
func (b *simBroker) Deleted(ident.TopicID) bool { return false }

func (b *simBroker) Resolve(_ context.Context, _ string, s logreader.Start) (cursors.Cursor, error) {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	at := b.w.topic.graph.Start(simTopicID)
	if s.Kind == logreader.StartCursor {
		var err error
		if at, err = cursors.Decode(s.Cursor); err != nil {
			return at, err
		}
	}
	if s.Kind == logreader.StartEnd {
		return b.w.topic.endCursor(at)
	}
	f, err := b.w.topic.graph.Normalize(at)
	return f.Cursor, err
}

func (b *simBroker) Normalize(_ string, c cursors.Cursor) (cursors.Cursor, error) {
	return b.Resolve(context.Background(), "", logreader.Start{Kind: logreader.StartCursor, Cursor: c.Encode()})
}

func (b *simBroker) Lag(_ context.Context, _ string, c cursors.Cursor) (logreader.Lag, error) {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	return b.w.topic.lag(c)
}

func (b *simBroker) Behind(_ context.Context, _ ident.TopicID, readers []cursors.Cursor) (string, []uint64, error) {
	return "t", make([]uint64, len(readers)), nil
}

func (b *simBroker) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	if err := b.travel(); err != nil {
		return logreader.Delivery{}, err
	}
	at, err := cursors.Decode(req.Start.Cursor)
	if err != nil {
		return logreader.Delivery{}, err
	}
	b.w.mu.Lock()
	timer := time.NewTimer(req.Wait + draw(b.rng, time.Millisecond)) // jitter, so that it does not fire together with a claim's timer
	b.w.mu.Unlock()
	defer timer.Stop()
	for {
		b.w.mu.Lock()
		b.w.topic.graph.Whole = b.Level() < 2
		d, any, err := b.w.topic.read(at, min(req.MaxRecords, 1+b.rng.IntN(20)))
		news := b.w.topic.news
		b.w.mu.Unlock()
		if err != nil || any || !d.AtEnd || req.Wait == 0 {
			return d, err
		}
		select {
		case <-news:
		case <-timer.C:
			req.Wait = 0
		case <-ctx.Done():
			return d, status.New(status.Canceled, "%w", ctx.Err())
		}
	}
}

func (b *simBroker) TrimFilter(string) func(keyindex.Place) bool { return nil }

func (b *simBroker) RecordsAt(_ context.Context, _ string, places []keyindex.Place, f func(int, *batch.Header, *batch.View)) error {
	if err := b.travel(); err != nil {
		return err
	}
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	for i, p := range places {
		rec := b.w.topic.logs[p.Range][p.Offset]
		if rec.gone {
			continue
		}
		var r batch.Reader
		if err := r.Reset(rec.batch); err != nil || !r.Next() {
			return err
		}
		f(i, r.Header(), r.Record())
	}
	return nil
}

// Produce may return an ambiguous error after appending.
func (b *simBroker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	go func() {
		err := b.travel()
		if err == nil {
			b.w.mu.Lock()
			_, err = b.w.topic.append(req.Batch)
			b.w.mu.Unlock()
		}
		if err == nil {
			err = b.travel()
		}
		done(leader.Result{}, err)
	}()
}
