package httpfront

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/quirelog/quire/internal/server/api"
)

// maxFollowed is the maximum number of topics in one event stream.
const maxFollowed = 32

// multiFeed merges several topics into one event stream, because a browser opens only six connections per host.
// Its event IDs hold the cursor of every topic as comma-separated NAME=CURSOR pairs. An empty cursor means the
// topic's start position.
type multiFeed struct {
	names   []string
	feeds   []feed
	cursors []string
	// arrived receives the records of all topics, each of which is read by its own goroutine. The field at
	// holds the index of the topic whose records Next returned last.
	arrived chan arrival
	at      int

	stop    context.CancelFunc
	reading sync.WaitGroup
}

type arrival struct {
	topic int
	api.Delivery
	err error
}

// followSeveral sends the records of several topics as server-sent events.
func (q *request) followSeveral() error {
	names := q.query["topic"]
	if len(names) == 0 || len(names) > maxFollowed {
		return invalid("number of topic parameters must be between 1 and %d, got %d", maxFollowed, len(names))
	}
	start, err := api.Start{}, error(nil)
	if from := q.query.Get("from"); from != "" {
		if start, err = q.parseStart(from); err != nil {
			return err
		}
	}
	ctx, cancel := q.waitContext()
	defer cancel()
	m := &multiFeed{arrived: make(chan arrival)}
	reading, stop := context.WithCancel(ctx)
	m.stop = stop
	defer m.Close()
	seen := parseMultiID(q.lastEventID())
	for _, name := range names {
		name, err := q.session.TopicName(name)
		if err != nil {
			return err
		}
		if slices.Contains(m.names, name) {
			return invalid("topic %s is specified more than once", name)
		}
		from := start
		if cursor, ok := seen[name]; ok && cursor != "" {
			from = api.Start{Kind: api.StartCursor, Cursor: cursor}
		}
		f, err := q.subscribe(ctx, api.SubscribeRequest{Topic: name, Start: from})
		if err != nil {
			return err
		}
		m.names, m.feeds, m.cursors = append(m.names, name), append(m.feeds, f), append(m.cursors, f.cursor)
	}
	for i := range m.feeds {
		m.reading.Go(func() { m.read(reading, i, deliveryMemory{q}) })
	}
	return q.streamEvents(ctx, &feed{Subscription: m, cursor: m.id()}, nil, func(e *eventWriter, d *api.Delivery) error {
		e.topic, e.cursorToID = m.names[m.at], func(cursor string) string {
			m.cursors[m.at] = cursor
			return m.id()
		}
		return e.delivery(d)
	})
}

// parseMultiID returns the cursors in a multiFeed event ID, by topic name.
func parseMultiID(id string) map[string]string {
	cursors := map[string]string{}
	for part := range strings.SplitSeq(id, ",") {
		name, cursor, _ := strings.Cut(part, "=")
		cursors[name] = cursor
	}
	return cursors
}

func (m *multiFeed) id() string {
	parts := make([]string, len(m.names))
	for i, name := range m.names {
		parts[i] = name + "=" + m.cursors[i]
	}
	return strings.Join(parts, ",")
}

// read forwards one topic's deliveries to m.arrived until ctx is done or the feed fails.
func (m *multiFeed) read(ctx context.Context, topic int, memory deliveryMemory) {
	for {
		d, err := m.feeds[topic].Next(ctx)
		select {
		case m.arrived <- arrival{topic, d, err}:
		case <-ctx.Done():
			memory.Release(d.Reserved)
			return
		}
		if err != nil {
			return
		}
	}
}

// Next implements api.Subscription.
func (m *multiFeed) Next(ctx context.Context) (api.Delivery, error) {
	select {
	case a := <-m.arrived:
		m.at = a.topic
		return a.Delivery, a.err
	case <-ctx.Done():
		return api.Delivery{}, ctx.Err()
	}
}

// Grant implements api.Subscription. The credit goes to the topic of the last delivery.
func (m *multiFeed) Grant(records, bytes uint64) { m.feeds[m.at].Grant(records, bytes) }

// Close implements api.Subscription.
func (m *multiFeed) Close() {
	m.stop()
	m.reading.Wait()
	for _, f := range m.feeds {
		f.Close()
	}
}
