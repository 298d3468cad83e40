package session

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/status"
)

// closeTimeout is how long SaveUnsaved waits.
const closeTimeout = 2 * time.Second

// Broker is the part of a broker that sessions need.
type Broker interface {
	coord.Forwarder
	Now() ident.Timestamp
	TopicName(id ident.TopicID) (name string, ok bool)
	// RecallSessions calls HandOver for a state store on the other brokers that are in service, and waits a few seconds at most.
	RecallSessions(ctx context.Context, store int)
}

// Config configures a Table. See coordinator.Config for the fields.
type Config struct {
	MaintenanceEvery         time.Duration
	MinBaseBytes, MaxReaders int
}

// Table holds the sessions of one broker, and loads them on demand. It is safe for concurrent use.
type Table struct {
	env      *coord.Env
	b        Broker
	dir      *directory.Directory
	observer Observer
	cfg      Config
	services map[directory.Kind]Service
	writes   prometheus.Counter
	// readerCreated is set when this broker adds a group or queue to the directory.
	readerCreated atomic.Bool

	// mu may be taken while a session's lock is held.
	mu       sync.Mutex
	sessions map[sessionID]*Session
	// readerCounts caches the number of groups or queues of each topic, by the prefix of their state keys.
	readerCounts map[string]readerCount
	// handovers counts the calls of HandOver in progress for each state store. No state is loaded from a store that has any.
	handovers [statestore.MaxStores]int
	// recalls holds the last recall for each state store.
	recalls [statestore.MaxStores]recall
	// stopped is set by StopLoading.
	stopped bool
}

// NewTable returns an empty table. The caller must register a Service for each kind, and then call Run.
func NewTable(env *coord.Env, b Broker, dir *directory.Directory, observer Observer, cfg Config) *Table {
	t := &Table{
		env: env, b: b, dir: dir, observer: observer, cfg: cfg, services: map[directory.Kind]Service{},
		sessions: map[sessionID]*Session{}, readerCounts: map[string]readerCount{},
		writes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "quire_reader_writes_total", Help: "Total number of writes of group and queue state.",
		}),
	}
	env.Registry.MustRegister(t.writes,
		t.Gauge("quire_readers", "Number of groups and queues coordinated by this broker.", func(Handler) int { return 1 }))
	return t
}

// Register sets the implementation of one kind of session. It must be called before the table is used.
func (t *Table) Register(kind directory.Kind, service Service) { t.services[kind] = service }

// Run calls the handlers' Maintain periodically, until the coordinator closes.
func (t *Table) Run() {
	for range tasks.Every(t.env.Ctx, t.cfg.MaintenanceEvery) {
		for _, s := range t.where((*Session).IsOpened) {
			s.handler.Maintain()
		}
	}
}

// Send passes a request to its coordinator, local or remote, without retrying.
func (t *Table) Send(ctx context.Context, to *Target, typ wire.Type, m wire.Message) (wire.Message, error) {
	if home := to.Store.Home(to.Key); !home.IsZero() {
		return t.b.Forward(ctx, home, to.Part, typ, m)
	}
	return t.Serve(ctx, to, m)
}

// Serve handles a request for which this broker is the coordinator.
func (t *Table) Serve(ctx context.Context, to *Target, m wire.Message) (wire.Message, error) {
	if part, ok := m.(*peerpb.QueuePartRequest); ok && part.Kind == peerpb.QueuePartRequest_KIND_COUNT_LEASES {
		return t.countLeases(to), nil
	}
	s, err := t.Open(ctx, to)
	if err != nil {
		return t.serveUnloaded(ctx, to, m, err)
	}
	if move, ok := m.(*peerpb.MoveReaderRequest); ok {
		return &peerpb.MoveReaderResponse{}, s.moveTo(ctx, int(move.Store))
	}
	if !s.BeginRequest() {
		return nil, coord.ErrNotCoordinator
	}
	defer s.EndRequest()
	// The session may be left over from an earlier time when this broker was the coordinator. A request that is
	// rejected or finds no records writes nothing, so no failed write would reveal that the state is stale.
	if err := s.ConfirmOwnership(ctx); err != nil {
		return nil, coord.Unavailable(err)
	}
	if _, ok := m.(*quirev1.DeleteReaderRequest); ok {
		return &quirev1.DeleteReaderResponse{}, s.handler.Delete(ctx)
	}
	if history, ok := m.(*quirev1.ReaderHistoryRequest); ok {
		return t.observer.History(ctx, &s.Target, history)
	}
	if part, ok := m.(*peerpb.QueuePartRequest); ok && part.Kind == peerpb.QueuePartRequest_KIND_NOTE_CHANGE {
		t.observer.OnShardChange(&s.Target)
		return &peerpb.QueuePartResponse{}, nil
	}
	if err := s.handler.Admit(to.Part, m); err != nil {
		return nil, err
	}
	return s.handler.Serve(ctx, m)
}

// LeaseHolder is a Handler that holds leases which its stored state does not show.
type LeaseHolder interface {
	// Leases returns their number. It is called without the session's lock.
	Leases() int
}

// countLeases neither loads a session nor counts as its use, or monitoring would keep every queue in memory.
func (t *Table) countLeases(to *Target) *peerpb.QueuePartResponse {
	out := &peerpb.QueuePartResponse{}
	if h, ok := t.Loaded(to).(LeaseHolder); ok {
		out.Leases = uint64(h.Leases())
	}
	return out
}

// serveUnloaded handles a request for a group or queue that failed to load with the given error. A corrupt one can
// still be deleted.
func (t *Table) serveUnloaded(ctx context.Context, to *Target, m wire.Message, loadErr error) (wire.Message, error) {
	answer := deletionResponse(m)
	if answer == nil || status.CodeOf(loadErr) != status.DataCorrupt {
		return nil, loadErr
	}
	entry, _ := t.dir.ReadResident(ctx, to.Key, 0) // without it a queue's other shards stay, and a new queue ignores them
	err := t.services[to.Kind].Remove(ctx, to.Key, entry)
	if status.CodeOf(err) == status.DataCorrupt {
		err = t.dir.DeleteCorrupt(ctx, to.Key)
	}
	return answer, err
}

// deletionResponse returns the response to a successful deletion, or nil if m is not a request for one.
func deletionResponse(m wire.Message) wire.Message {
	switch m := m.(type) {
	case *quirev1.DeleteReaderRequest:
		return &quirev1.DeleteReaderResponse{}
	case *peerpb.KafkaGroupRequest:
		if m.Op == peerpb.KafkaGroupRequest_OP_DELETE {
			return &peerpb.KafkaGroupResponse{}
		}
	}
	return nil
}

// Open returns the session of a group or queue. If necessary, it first loads the stored state and takes ownership of it.
func (t *Table) Open(ctx context.Context, to *Target) (*Session, error) {
	s := t.findOrStart(to)
	if s == nil {
		return nil, coord.ErrNotCoordinator
	}
	select {
	case <-s.opened:
		return s, s.openErr
	case <-ctx.Done():
		return nil, coord.Canceled(ctx)
	}
}

// findOrStart returns a session that may still be loading, or nil if the coordinator is closed.
func (t *Table) findOrStart(to *Target) *Session {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.sessions[to.id()]; s != nil || t.env.Ctx.Err() != nil {
		return s
	}
	s := &Session{Target: *to, env: t.env, table: t, opened: make(chan struct{})}
	s.Store = nil // the sender's hint may be stale
	s.handler, s.outbox = t.services[to.Kind].NewSession(s)
	if !t.env.Go(s.open) {
		return nil
	}
	t.sessions[to.id()] = s
	return s
}

// Loaded returns the handler of a group or queue if this broker has taken ownership of it, and nil otherwise. It does
// not block.
func (t *Table) Loaded(to *Target) Handler {
	t.mu.Lock()
	s := t.sessions[to.id()]
	t.mu.Unlock()
	if s == nil || !s.IsOpened() || s.openErr != nil {
		return nil
	}
	return s.handler
}

// where returns the sessions that match, sorted by state key and shard number. It calls match with t.mu held.
func (t *Table) where(match func(*Session) bool) []*Session {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := make([]*Session, 0, len(t.sessions))
	inOrder := func(a, b sessionID) int { return cmp.Or(cmp.Compare(a.key, b.key), a.part-b.part) }
	for _, id := range slices.SortedFunc(maps.Keys(t.sessions), inOrder) {
		if s := t.sessions[id]; match(s) {
			list = append(list, s)
		}
	}
	return list
}

// TakeCreated reports whether this broker has created a group or queue since the last call.
func (t *Table) TakeCreated() bool { return t.readerCreated.Swap(false) }

// Gauge returns a metric that sums f over the sessions that this broker owns. It calls f with the session's lock held.
func (t *Table) Gauge(name, help string, f func(Handler) int) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() (sum float64) {
		for _, s := range t.where((*Session).IsOpened) {
			s.mu.Lock()
			if s.Err() == nil {
				sum += float64(f(s.handler))
			}
			s.mu.Unlock()
		}
		return sum
	})
}

// forget removes a group or queue from memory, so that the next request loads its state again.
func (t *Table) forget(id sessionID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.sessions, id)
}

// CloseDeleted closes the session of a group or queue that is being deleted, if there is one.
func (t *Table) CloseDeleted(key []byte) {
	t.mu.Lock()
	s := t.sessions[sessionID{key: string(key)}]
	t.mu.Unlock()
	if s != nil {
		s.mu.Lock()
		s.Close(coord.ErrDeleted)
		s.mu.Unlock()
	}
}

// SaveUnsaved writes the unsaved state of all sessions, waiting up to closeTimeout.
func (t *Table) SaveUnsaved() {
	ctx, cancel := context.WithTimeout(t.env.Ctx, closeTimeout)
	defer cancel()
	var writing []<-chan error
	for _, s := range t.where((*Session).IsOpened) {
		s.mu.Lock()
		if s.Unsaved() && s.Err() == nil {
			writing = append(writing, s.Save())
		}
		s.mu.Unlock()
	}
	for _, done := range writing {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}
