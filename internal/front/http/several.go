package httpfront

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/quirelog/quire/internal/stream"
)

// maxFollowed is how many topics one stream follows.
const maxFollowed = 32

// several are topics that one stream follows: a browser has 6 connections to a host. Its ids have the cursor of each
// topic, as NAME=CURSOR with commas between; an empty one is the start.
type several struct {
	names   []string
	feeds   []feed
	cursors []string
	// arrived has the deliveries, one of each topic at a time, and at says whose the last one was.
	arrived chan arrival
	at      int

	stop    context.CancelFunc
	reading sync.WaitGroup
}

type arrival struct {
	topic int
	stream.Delivery
	err error
}

// followSeveral sends the records of several topics as server-sent events.
func (q *request) followSeveral() error {
	names := q.query["topic"]
	if len(names) == 0 || len(names) > maxFollowed {
		return invalid("the query names %d topics, and has to name 1 to %d", len(names), maxFollowed)
	}
	start, err := stream.Start{}, error(nil)
	if from := q.query.Get("from"); from != "" {
		if start, err = startOf(from); err != nil {
			return err
		}
	}
	ctx, cancel := q.waiting()
	defer cancel()
	m := &several{arrived: make(chan arrival)}
	reading, stop := context.WithCancel(ctx)
	m.stop = stop
	defer m.Close()
	seen := seenOf(q.lastEventID())
	for _, name := range names {
		name, err := q.topicName(name)
		if err != nil {
			return err
		}
		if slices.Contains(m.names, name) {
			return invalid("the query names the topic %s twice", name)
		}
		if err := q.permit(reads, name); err != nil {
			return err
		}
		from := start
		if cursor, ok := seen[name]; ok && cursor != "" {
			from = stream.Start{Kind: stream.StartCursor, Cursor: cursor}
		}
		f, err := q.subscribe(ctx, name, from, stream.Filter{})
		if err != nil {
			return err
		}
		m.names, m.feeds, m.cursors = append(m.names, name), append(m.feeds, f), append(m.cursors, f.cursor)
	}
	for i := range m.feeds {
		m.reading.Go(func() { m.read(reading, i) })
	}
	return q.events(ctx, &feed{source: m, cursor: m.id()}, nil, func(e *events, d *stream.Delivery) error {
		e.topic, e.place = m.names[m.at], func(cursor string) string {
			m.cursors[m.at] = cursor
			return m.id()
		}
		return e.delivery(d)
	})
}

// seenOf are the cursors of an id.
func seenOf(id string) map[string]string {
	cursors := map[string]string{}
	for part := range strings.SplitSeq(id, ",") {
		name, cursor, _ := strings.Cut(part, "=")
		cursors[name] = cursor
	}
	return cursors
}

func (m *several) id() string {
	parts := make([]string, len(m.names))
	for i, name := range m.names {
		parts[i] = name + "=" + m.cursors[i]
	}
	return strings.Join(parts, ",")
}

// read reads one of the topics.
func (m *several) read(ctx context.Context, topic int) {
	for {
		d, err := m.feeds[topic].Next(ctx)
		select {
		case m.arrived <- arrival{topic, d, err}:
		case <-ctx.Done():
			return
		}
		if err != nil {
			return
		}
	}
}

// Next is of source.
func (m *several) Next(ctx context.Context) (stream.Delivery, error) {
	select {
	case a := <-m.arrived:
		m.at = a.topic
		return a.Delivery, a.err
	case <-ctx.Done():
		return stream.Delivery{}, ctx.Err()
	}
}

// Grant is of source. It is for the topic of the last delivery.
func (m *several) Grant(records, bytes uint64) { m.feeds[m.at].Grant(records, bytes) }

// Close is of source.
func (m *several) Close() {
	m.stop()
	m.reading.Wait()
	for _, f := range m.feeds {
		f.Close()
	}
}
