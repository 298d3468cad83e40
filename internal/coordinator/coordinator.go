// Package coordinator serves the readings of a log that several consumers share: groups, whose
// members each read a part of a topic, and queues, which hand out records under leases. Each is
// coordinated by one broker, the leader of the range of an internal cache in which its state
// lies; others forward to that one. A busy queue is cut into parts, each with its own coordinator.
//
// What is decided is decided by packages reading/group and reading/queue. This package writes
// down what they have to remember, reads the log for queues, and keeps time.
package coordinator

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/ledger"
	"github.com/quirelog/quire/internal/node"
	rq "github.com/quirelog/quire/internal/reading/queue"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// stateTopic is where groups and queues keep what they have to remember.
const stateTopic = ledger.Readers

// Config tunes a coordinator. The zero value of a field is its default.
type Config struct {
	// SweepEvery is how often groups and queues of deleted topics are looked for, and ranges that older
	// versions have split for groups. Default 1 min.
	SweepEvery time.Duration
	// SparseFor is for how long the groups of a topic that an older version has split for them have to
	// need less than half of its ranges before some are merged. Default 1 h.
	SparseFor time.Duration
	// MaintenanceEvery is how often groups and queues are looked at by themselves: what was claimed and
	// not settled for so long has its attempts written down. Default 1 s.
	MaintenanceEvery time.Duration
	// ReadAheadBytes is how much memory the records may take that queues have read before anybody
	// claims them, all together; a queue has an eighth of it at most. Beyond it a queue reads what is
	// claimed. Default 64 MiB.
	ReadAheadBytes int64
	// RestAfter is for how long nobody claims anything until a queue gives back what it has read ahead.
	// Default 10 s.
	RestAfter time.Duration
	// MaxLine is how many records of a key a queue takes in at a time that keeps their order. What
	// follows is read when few of them are left, and holds up no other keys until then. Default 100.
	MaxLine int
	// MaxStored bounds a dead letter or a delayed record that is stored as one value. Default and most:
	// what a value may have, record.MaxValueBound.
	MaxStored int
	// BusyFor is for how long a queue has to be busy before it is cut. Default 10 s.
	BusyFor time.Duration
}

// Coordinator is that of a broker. It is safe for concurrent use.
type Coordinator struct {
	cfg Config
	b   Broker
	log *slog.Logger
	*metrics
	ahead readAhead
	// ledgers have the states, by the number of the part.
	ledgers [rq.MaxParts]atomic.Pointer[ledger.Ledger]
	// handing is held while states are handed over.
	handing sync.Mutex

	mu       sync.Mutex
	sessions map[sessionID]session
	routes   map[string]*route
	// swept is how many topics had been deleted when their groups and queues were removed last.
	swept uint64
	// moving, if not nil, says the states of which parts are handed over: no others of them are taken.
	moving func(part int) bool

	ctx   context.Context
	stop  context.CancelFunc
	tasks tasks.Group
}

// New makes the coordinator of a broker, which answers other brokers from then on. It is to be
// closed before the broker.
func New(b Broker, cfg Config) *Coordinator {
	if cfg.SweepEvery == 0 {
		cfg.SweepEvery = time.Minute
	}
	if cfg.SparseFor == 0 {
		cfg.SparseFor = time.Hour
	}
	if cfg.MaintenanceEvery == 0 {
		cfg.MaintenanceEvery = time.Second
	}
	if cfg.MaxLine == 0 {
		cfg.MaxLine = 100
	}
	if cfg.MaxStored == 0 {
		cfg.MaxStored = record.MaxValueBound
	}
	if cfg.BusyFor == 0 {
		cfg.BusyFor = 10 * time.Second
	}
	if cfg.RestAfter == 0 {
		cfg.RestAfter = 10 * time.Second
	}
	if cfg.ReadAheadBytes == 0 {
		cfg.ReadAheadBytes = 64 << 20
	}
	c := &Coordinator{cfg: cfg, b: b, log: b.Log(), sessions: map[sessionID]session{}, routes: map[string]*route{}}
	c.ahead.limit, c.ahead.each = cfg.ReadAheadBytes, cfg.ReadAheadBytes/8
	c.metrics = newMetrics(b.Registry(), c)
	c.ctx, c.stop = context.WithCancel(context.Background())
	b.Coordinate(node.Coordination{Answer: c.here, Needs: c.needs, HandOver: c.HandOver})
	c.tasks.Go(c.maintain)
	c.tasks.Go(c.maintainTopics)
	c.tasks.Go(c.place)
	return c
}

// Close writes what is not written yet, and ends what waits. It is idempotent.
func (c *Coordinator) Close() {
	c.rest()
	c.mu.Lock()
	c.stop()
	c.mu.Unlock()
	c.tasks.Stop()
}

// kind tells groups and queues apart: it begins the keys of their states.
type kind byte

const (
	groupKind kind = 'g'
	queueKind kind = 'q'
)

// subject is what a request is about.
type subject struct {
	kind        kind
	topic, name string
	// creates: the request makes it if there is none yet. start is where a group begins then.
	creates bool
	start   stream.Start
	// ledger has its state, as the value of key, see locate.
	ledger *ledger.Ledger
	key    []byte
	// part is the one that is asked, if the sender knows that the queue is cut.
	part rq.Part
}

// sessionID tells the sessions of a broker apart.
type sessionID struct {
	key  string
	part int
}

func (s *subject) id() sessionID { return sessionID{string(s.key), s.part.Number} }

// subjectOf says false for a request that any broker can answer.
func subjectOf(m wire.Message) (s subject, ok bool) {
	topic, _ := m.(interface{ GetTopic() string })
	group, _ := m.(interface{ GetGroup() string })
	queue, _ := m.(interface{ GetQueue() string })
	switch {
	case topic == nil:
		return s, false
	case group != nil && (queue == nil || group.GetGroup() != ""):
		s.kind, s.name = groupKind, group.GetGroup()
	case queue != nil:
		s.kind, s.name = queueKind, queue.GetQueue()
	default:
		return s, false
	}
	s.topic = topic.GetTopic()
	switch m := m.(type) {
	case *quirev1.SyncGroupRequest:
		s.creates, s.start = m.Join, stream.StartOf(m.Start)
	case *quirev1.ResetGroupRequest:
		s.creates, s.start = true, stream.StartOf(m.Start)
	case *quirev1.ClaimRequest, *quirev1.AlterQueueRequest:
		s.creates = true
	}
	return s, true
}

// maxName bounds the name of a group or a queue.
const maxName = 249

// locate finds out where the state of a group or queue is.
func (c *Coordinator) locate(ctx context.Context, s *subject) error {
	if s.name == "" || len(s.name) > maxName {
		return status.New(status.InvalidArgument, "a name of 1 to %d bytes is needed, not of %d", maxName, len(s.name))
	}
	if !utf8.ValidString(s.name) || strings.ContainsFunc(s.name, unicode.IsControl) {
		return status.New(status.InvalidArgument, "the name %q has characters that cannot be printed", s.name)
	}
	topic := c.b.TopicID
	if s.kind == queueKind {
		topic = c.b.QueueTopic
	}
	id, err := topic(s.topic)
	if err != nil {
		return err
	}
	s.key = append(prefixOf(s.kind, id), s.name...)
	s.ledger, err = c.partLedger(ctx, s.part.Number)
	return err
}

// prefixOf begins the keys of all groups, or queues, of a topic.
func prefixOf(k kind, topic ident.TopicID) []byte { return append([]byte{byte(k)}, topic[:]...) }

const (
	// homeless is how long a request waits for somebody who coordinates.
	homeless = 10 * time.Second
	// lookEvery is how often it looks again.
	lookEvery = 30 * time.Millisecond
	// farPoll bounds how long another broker, or whoever coordinates, is asked to wait for a
	// record at a time: so it is known that somebody answers.
	farPoll = 5 * time.Second
)

var errNobody = status.New(status.Unavailable, "no broker coordinates the group or queue: too few of its replicas can be reached")

// Ask answers a request, or has the broker answer that coordinates. t is its type.
func (c *Coordinator) Ask(ctx context.Context, t wire.Type, m wire.Message) (wire.Message, error) {
	if l, ok := m.(*quirev1.ListReadersRequest); ok {
		return c.list(ctx, l)
	}
	s, ok := subjectOf(m)
	if !ok {
		return nil, errNotCoordinated
	}
	claim, waits := m.(*quirev1.ClaimRequest)
	until := time.Now()
	if waits {
		until = until.Add(time.Duration(claim.WaitMs) * time.Millisecond)
	}
	for since := time.Now(); ; {
		if err := c.locate(ctx, &s); err != nil {
			return nil, err
		}
		var answer wire.Message
		var err error
		if waits {
			claim.WaitMs = uint32(min(max(time.Until(until), 0), farPoll).Milliseconds())
		}
		var via *route
		if routed(m) {
			via = c.routeOf(s.key)
		}
		if via != nil {
			answer, err = via.serve(ctx, m)
		} else {
			answer, err = c.send(ctx, &s, t, m)
		}
		if r, ok := answer.(*quirev1.ClaimResponse); ok && err == nil && len(r.Records) == 0 && time.Until(until) > 0 {
			since = time.Now() // it is coordinated, and there is nothing yet
			continue
		}
		switch {
		case err == nil:
			return answer, nil
		case s.creates && status.CodeOf(err) == status.ReaderNotFound:
			// Somebody who does not make it has looked for it at the same time.
		case ctx.Err() != nil:
			return nil, canceled(ctx)
		case status.CodeOf(err) != status.Unavailable && status.CodeOf(err) != status.Canceled:
			return nil, err
		case time.Since(since) > homeless:
			return nil, errNobody
		case routed(m) && c.reroute(ctx, &s) != via:
			continue
		}
		if err := c.await(ctx, nil, lookEvery); err != nil {
			return nil, err
		}
	}
}

// send has the broker that coordinates answer a request, once.
func (c *Coordinator) send(ctx context.Context, s *subject, t wire.Type, m wire.Message) (wire.Message, error) {
	if to := s.ledger.Home(s.key); !to.IsZero() {
		return c.b.Forward(ctx, to, s.part, t, m)
	}
	return c.serve(ctx, s, m)
}

var errNotCoordinated = status.New(status.ProtocolViolation, "a request that nobody coordinates")

// here answers a request that another broker has forwarded.
func (c *Coordinator) here(ctx context.Context, part rq.Part, m wire.Message) (wire.Message, error) {
	s, ok := subjectOf(m)
	if !ok || !part.Valid() || part.IsCut() && s.kind != queueKind {
		return nil, errNotCoordinated
	}
	s.part, s.creates = part, s.creates && !part.IsCut()
	if err := c.locate(ctx, &s); err != nil {
		return nil, err
	}
	return c.serve(ctx, &s, m)
}

// serve answers a request as the one who coordinates.
func (c *Coordinator) serve(ctx context.Context, s *subject, m wire.Message) (wire.Message, error) {
	d, err := c.session(ctx, s)
	if err != nil {
		return nil, err
	}
	h := d.base()
	if !h.enter() {
		return nil, errElsewhere
	}
	defer h.leave()
	if _, ok := m.(*quirev1.DeleteReaderRequest); ok {
		return &quirev1.DeleteReaderResponse{}, d.delete(ctx)
	}
	if err := d.admit(s.part, m); err != nil {
		return nil, err
	}
	return d.serve(ctx, m)
}

// session gives the group or queue that this broker is to coordinate, and takes it over if need be.
func (c *Coordinator) session(ctx context.Context, s *subject) (session, error) {
	c.mu.Lock()
	d := c.sessions[s.id()]
	if d == nil && c.ctx.Err() == nil && (c.moving == nil || !c.moving(s.part.Number)) {
		if d = newQueue(&c.ahead); s.kind == groupKind {
			d = newGroup(s.start)
		}
		h := d.base()
		h.c, h.subject, h.session, h.opened = c, *s, d, make(chan struct{})
		c.sessions[s.id()] = d
		c.tasks.Go(h.open)
	}
	c.mu.Unlock()
	if d == nil {
		return nil, errElsewhere
	}
	select {
	case <-d.base().opened:
		return d, d.base().failed
	case <-ctx.Done():
		return nil, status.New(status.Canceled, "the request was canceled: %w", ctx.Err())
	}
}

// stateLedger gives the cache that has a state of each group and queue.
func (c *Coordinator) stateLedger(ctx context.Context) (*ledger.Ledger, error) {
	return c.partLedger(ctx, 0)
}

// errElsewhere: this broker does not coordinate, or not any more.
var errElsewhere = status.New(status.Unavailable, "another broker coordinates the group or queue")

// await returns when it is woken, or has waited for so long.
func (c *Coordinator) await(ctx context.Context, wake <-chan struct{}, long time.Duration) error {
	timer := time.NewTimer(long)
	defer timer.Stop()
	select {
	case <-wake:
	case <-timer.C:
	case <-ctx.Done():
		return canceled(ctx)
	case <-c.ctx.Done():
		return errElsewhere
	}
	return nil
}

func canceled(ctx context.Context) error {
	return status.New(status.Canceled, "the request was canceled: %w", ctx.Err())
}
