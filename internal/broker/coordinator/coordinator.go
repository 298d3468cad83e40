// Package coordinator serves consumer groups and queues.
//
// The state of each group or queue is the value of a key in an internal cache (a state store). The broker that leads
// the key's range is the coordinator, and other brokers forward requests to it. A cluster has one store per
// node, over which the groups and queues are spread; see directory.go. A busy queue is sharded into parts, each
// with its own coordinator.
//
// The state machines are in packages group and queue. This package drives them: it persists
// their state, reads the log for queues, and runs the timers. See ownedState for how ownership is acquired and
// fenced.
package coordinator

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// stateTopic is the internal cache that stores the states of groups and queues.
const stateTopic = statestore.Readers

// Config configures a Coordinator. Zero fields take their defaults.
type Config struct {
	// SweepEvery is how often to remove the groups and queues of deleted topics, and to check for ranges that
	// can be merged again after an older release split them for consumer groups. Default 1 min.
	SweepEvery time.Duration
	// SparseFor delays the merging of ranges that an older release split to give each group member its own.
	// They are merged once the topic has had more ranges than its groups need for this long. Default 1 h.
	SparseFor time.Duration
	// MaintenanceEvery is how often leases and sessions are expired and unsaved state, such as attempt counts,
	// is written. Default 1 s.
	MaintenanceEvery time.Duration
	// ReadAheadBytes limits the memory of the prefetched records of all queues. One queue may use an eighth of
	// it. At the limit, a queue reads only on demand. Default 64 MiB.
	ReadAheadBytes int64
	// RestAfter is how long a queue must be idle before it releases its prefetched records. Default 10 s.
	RestAfter time.Duration
	// MaxLine limits how many unacknowledged records with the same key an ordered queue holds in memory.
	// Further records of the key are read later, so that its backlog does not block other keys. Default 100.
	MaxLine int
	// MaxStored is the size above which a dead letter or delayed record is stored as two entries, with the
	// record's value under a separate key. The default and maximum is record.MaxValueBound.
	MaxStored int
	// MinBaseBytes is the size from which the state of a group or queue is stored as a delta from an earlier snapshot,
	// called its base. Default 8 KiB.
	MinBaseBytes int
	// BusyFor is how long a queue must be busy before it is sharded. Default 10 s.
	BusyFor time.Duration
	// MaxReaders limits the number of consumer groups per topic and, separately, the number of queues. Default
	// 10,000.
	MaxReaders int
	// MaxWaiting limits the long polls for one group or queue through this broker. Default 20,000.
	MaxWaiting int
}

// Coordinator serves the group and queue requests of one broker. It is safe for concurrent use.
type Coordinator struct {
	cfg Config
	b   Broker
	log *slog.Logger
	*metrics
	ahead prefetchBudget
	// stores caches the opened state stores, indexed by their numbers.
	stores [statestore.MaxStores]atomic.Pointer[statestore.Store]
	// readerCreated is set when this broker adds a group or queue to the directory.
	readerCreated atomic.Bool
	// handoverMu ensures that only one transfer of groups and queues to other brokers runs at a time.
	handoverMu sync.Mutex
	quotas     atomic.Pointer[Quotas]
	relays     relays

	mu       sync.Mutex
	sessions map[sessionID]session
	routes   map[string]*route
	// hints caches, by state key, which state store holds each recently requested group or queue.
	hints map[string]*storeHint
	// readerCounts caches the number of groups or queues of each topic, by the prefix of their state keys.
	// waiting counts the long polls in progress for each group or queue.
	readerCounts map[string]readerCount
	waiting      map[waitKey]int
	// swept is how many topics had been deleted when the groups and queues of deleted topics were last cleaned
	// up.
	swept uint64
	// sweeping holds a token while a goroutine runs sweep. It guards swept.
	sweeping chan struct{}
	// moving is non-nil while this broker hands its groups and queues over to other brokers. It reports whether
	// the handover includes the state store with a given number. No state is loaded from such a store in the
	// meantime.
	moving func(store int) bool

	ctx   context.Context
	stop  context.CancelFunc
	tasks tasks.Group
}

// New starts a coordinator and registers it with b to receive forwarded requests. It must be closed before the
// broker.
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
	cfg.MinBaseBytes = cmp.Or(cfg.MinBaseBytes, defaultMinBaseBytes)
	cfg.MaxReaders, cfg.MaxWaiting = cmp.Or(cfg.MaxReaders, defaultMaxReaders), cmp.Or(cfg.MaxWaiting, defaultMaxWaiting)
	c := &Coordinator{
		cfg: cfg, b: b, log: b.Log(), sessions: map[sessionID]session{}, routes: map[string]*route{},
		readerCounts: map[string]readerCount{}, waiting: map[waitKey]int{}, hints: map[string]*storeHint{},
		sweeping: make(chan struct{}, 1),
	}
	c.ahead.limit, c.ahead.perQueue = cfg.ReadAheadBytes, cfg.ReadAheadBytes/8
	c.metrics = newMetrics(b.Registry(), c)
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.startRelays()
	b.SetCoordinator(node.CoordinatorHooks{
		Handle: c.handleForwarded, AskRelays: c.askRelays, RetentionHolds: c.retentionHolds, Rescue: c.rescueOpenJobs, HandOver: c.HandOver,
	})
	c.tasks.Go(c.maintain)
	c.tasks.Go(c.maintainTopics)
	c.tasks.Go(c.placementLoop)
	c.tasks.Go(c.spreadLoop)
	return c
}

// Close writes unsaved state, cancels waiting requests and stops the background goroutines. It is idempotent.
func (c *Coordinator) Close() {
	c.saveUnsaved()
	c.mu.Lock()
	c.stop()
	c.mu.Unlock()
	c.tasks.Stop()
}

// kind is the first byte of a state key. It distinguishes groups from queues.
type kind byte

const (
	groupKind kind = statestore.GroupKind
	queueKind kind = statestore.QueueKind
)

// requestTarget identifies the group or queue that a request addresses.
type requestTarget struct {
	kind        kind
	topic, name string
	// creates is true if the request creates a missing group or queue. start is the initial position of a new
	// group.
	creates bool
	start   logreader.Start
	// missing is true if a reset, or its preview, found that the group or queue does not exist yet.
	missing bool
	// key identifies the group or queue. store is the state store that holds its state, and storeNumber is that store's
	// number. Coordinator.locate sets both from a cached storeHint, which may be stale. A session corrects them when it
	// loads the state.
	key         []byte
	store       *statestore.Store
	storeNumber int
	// hinted is false if there was no storeHint, so that store is the directory by default.
	hinted bool
	// part is the queue shard that the request is for. It is zero if the sender believes that the queue is not
	// sharded.
	part rq.Part
}

// sessionID identifies a group, queue or queue shard that this broker has loaded.
type sessionID struct {
	key  string
	part int
}

func (s *requestTarget) id() sessionID { return sessionID{string(s.key), s.part.Number} }

// targetOf returns the group or queue that m addresses. ok is false if it addresses neither.
func targetOf(m wire.Message) (s requestTarget, ok bool) {
	topic, _ := m.(interface{ GetTopic() string })
	group, _ := m.(interface{ GetGroup() string })
	queue, _ := m.(interface{ GetQueue() string })
	if commit, ok := m.(*quirev1.CommitRequest); ok && commit.Member != nil {
		group, queue = commit.Member, nil
	}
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
		s.creates, s.start = m.Join, logreader.StartOf(m.Start)
	case *quirev1.ResetGroupRequest:
		s.creates, s.start = true, logreader.StartOf(m.Start)
	case *quirev1.ResetQueueRequest:
		s.creates = !m.Purge
	case *quirev1.AlterQueueRequest:
		s.creates = !m.ClearMissed
	case *quirev1.ClaimRequest:
		s.creates = true
	}
	return s, true
}

// maxName is the maximum length of a group, queue or member name in bytes.
const maxName = queuesettings.MaxNameBytes

// locate validates the name of the requested group or queue, and fills in the store and the key under which its
// state is kept.
func (c *Coordinator) locate(ctx context.Context, s *requestTarget) error {
	if err := queuesettings.CheckName(s.name); err != nil {
		return err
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
	if s.storeNumber = s.part.Number; !s.part.IsSharded() {
		s.storeNumber, s.hinted = c.hintedStore(s.key)
	}
	s.store, err = c.partStore(ctx, s.storeNumber)
	return err
}

// prefixOf returns the common prefix of the state keys of a topic's groups or queues.
func prefixOf(k kind, topic ident.TopicID) []byte { return statestore.StatePrefix(byte(k), topic) }

const (
	// coordinatorTimeout is how long a request waits for a coordinator to become available.
	coordinatorTimeout = 10 * time.Second
	// pollInterval is the time between retries.
	pollInterval = 30 * time.Millisecond
	// maxLongPoll limits a single wait for records. Longer waits are split up, so that an unresponsive
	// coordinator is noticed.
	maxLongPoll = 5 * time.Second
)

var errNoCoordinator = status.New(status.Unavailable, "the group or queue has no coordinator: too few replicas are reachable")

// Handle serves the request m of type t, locally or by forwarding it to the coordinator. While no coordinator
// is available, it retries for up to coordinatorTimeout. A degraded broker gives up sooner.
func (c *Coordinator) Handle(ctx context.Context, t wire.Type, m wire.Message) (wire.Message, error) {
	if l, ok := m.(*quirev1.ListReadersRequest); ok {
		return c.list(ctx, l)
	}
	if number, ok := storeOfRequest(m); ok {
		return c.handleStoreRequest(ctx, number, t, m)
	}
	s, ok := targetOf(m)
	if !ok {
		return nil, errUnexpectedRequest
	}
	if err := c.prepareControl(ctx, &s, m); err != nil {
		return nil, err
	}
	if preview, ok := m.(*quirev1.PreviewResetRequest); ok && s.missing {
		return c.previewCreation(ctx, &s, preview.Start)
	}
	if poll, ok := m.(interface{ GetWaitMs() uint32 }); ok && poll.GetWaitMs() > 0 {
		end, err := c.beginWait(&s)
		if err != nil {
			return nil, err
		}
		defer end()
	}
	bounded, cancel := c.b.CancelIfDegraded(ctx)
	defer cancel()
	if c.b.Degraded() {
		shortenWait(m, membership.DegradedWait)
	}
	answer, interrupted, err := c.sendWithRetries(bounded, &s, t, m)
	if status.CodeOf(err) == status.Canceled && ctx.Err() == nil && bounded.Err() != nil {
		interrupted, err = true, timeoutError(m, err, cmp.Or(c.b.CheckInService(), errDegraded))
	}
	if interrupted && t.IsCoordinatedWrite() && status.CodeOf(err) == status.Unavailable {
		err = status.New(status.Unknown, "an attempt got no response and may have been applied: %w", err)
	}
	return answer, err
}

var errDegraded error = status.New(status.Unavailable,
	"the coordinator of the group or queue did not respond, and this node has no contact with a majority of the cluster")

// shortenWait limits the waiting time of a long poll.
func shortenWait(m wire.Message, limit time.Duration) {
	switch m := m.(type) {
	case *quirev1.ClaimRequest:
		m.WaitMs = min(m.WaitMs, uint32(limit.Milliseconds()))
	case *quirev1.SyncGroupRequest:
		m.WaitMs = min(m.WaitMs, uint32(limit.Milliseconds()))
	}
}

// sendWithRetries passes a request to its coordinator, and retries while there is none. interrupted reports whether an
// attempt was canceled, for example because the coordinator did not respond in time.
func (c *Coordinator) sendWithRetries(
	ctx context.Context, s *requestTarget, t wire.Type, m wire.Message,
) (_ wire.Message, interrupted bool, _ error) {
	claim, waits := m.(*quirev1.ClaimRequest)
	until := time.Now()
	if waits {
		until = until.Add(time.Duration(claim.WaitMs) * time.Millisecond)
	}
	for since, first := time.Now(), true; ; first = false {
		if err := c.locate(ctx, s); err != nil {
			return nil, interrupted, err
		}
		var answer wire.Message
		var err error
		if waits {
			// Round up, or the last fraction of a millisecond would be spent in a busy loop.
			claim.WaitMs = uint32((min(max(time.Until(until), 0), maxLongPoll) + time.Millisecond - 1).Milliseconds())
		}
		var via *route
		if isRoutable(m) {
			via = c.routeOf(s.key)
		}
		if first && via == nil && c.needsLookup(s) {
			c.reroute(ctx, s)
			continue
		}
		if via != nil {
			answer, err = via.serve(ctx, m)
		} else {
			answer, err = c.send(ctx, s, t, m)
		}
		interrupted = interrupted || status.CodeOf(err) == status.Canceled
		if r, ok := answer.(*quirev1.ClaimResponse); ok && err == nil && !claimIsDone(r) && time.Until(until) > 0 {
			since = time.Now() // the coordinator is alive but has no records yet
			continue
		}
		switch {
		case err == nil:
			if r, ok := answer.(*quirev1.ResetQueueResponse); ok && r.Effect != nil {
				r.Effect.Created = s.missing
			}
			return answer, interrupted, nil
		case s.creates && status.CodeOf(err) == status.ReaderNotFound:
			// This request should create the missing group or queue, but it received the "not found" error of a
			// concurrent request that was already loading it. Retry.
		case ctx.Err() != nil:
			return nil, interrupted, canceled(ctx)
		case status.CodeOf(err) != status.Unavailable && status.CodeOf(err) != status.Canceled:
			return nil, interrupted, err
		case time.Since(since) > coordinatorTimeout:
			return nil, interrupted, timeoutError(m, err, errNoCoordinator)
		default:
			r := c.reroute(ctx, s)
			if number, _ := c.hintedStore(s.key); isRoutable(m) && r != via || number != s.storeNumber {
				continue
			}
		}
		if err := c.await(ctx, nil, pollInterval); err != nil {
			return nil, interrupted, err
		}
	}
}

// send passes a request to its coordinator, local or remote, without retrying.
func (c *Coordinator) send(ctx context.Context, s *requestTarget, t wire.Type, m wire.Message) (wire.Message, error) {
	if to := s.store.Home(s.key); !to.IsZero() {
		return c.b.Forward(ctx, to, s.part, t, m)
	}
	return c.serve(ctx, s, m)
}

var errUnexpectedRequest = status.New(status.ProtocolViolation, "unexpected request type for a coordinator")

// handleForwarded serves a request that another broker has forwarded.
func (c *Coordinator) handleForwarded(ctx context.Context, part rq.Part, m wire.Message) (wire.Message, error) {
	if number, ok := storeOfRequest(m); ok {
		return c.serveStoreRequest(ctx, number, m)
	}
	s, ok := targetOf(m)
	if !ok || !part.Valid() || part.IsSharded() && s.kind != queueKind {
		return nil, errUnexpectedRequest
	}
	s.part, s.creates = part, s.creates && !part.IsSharded()
	if err := c.locate(ctx, &s); err != nil {
		return nil, err
	}
	return c.serve(ctx, &s, m)
}

// serve handles a request for which this broker is the coordinator.
func (c *Coordinator) serve(ctx context.Context, s *requestTarget, m wire.Message) (wire.Message, error) {
	d, err := c.session(ctx, s)
	if err != nil {
		return c.serveUnloaded(ctx, s, m, err)
	}
	h := d.base()
	if move, ok := m.(*peerpb.MoveReaderRequest); ok {
		return &peerpb.MoveReaderResponse{}, h.moveTo(ctx, int(move.Store))
	}
	if !h.beginRequest() {
		return nil, errNotCoordinator
	}
	defer h.endRequest()
	// The session may be left over from an earlier time when this broker was the coordinator. A request that is
	// rejected or finds no records writes nothing, so no failed write would reveal that the state is stale.
	if err := h.confirmOwnership(ctx); err != nil {
		return nil, unavailable(err)
	}
	if _, ok := m.(*quirev1.DeleteReaderRequest); ok {
		return &quirev1.DeleteReaderResponse{}, h.withoutTransactions(ctx, d.delete)
	}
	if err := d.admit(s.part, m); err != nil {
		return nil, err
	}
	return d.serve(ctx, m)
}

// session returns the in-memory instance of the requested group or queue. If necessary, it first loads the
// stored state and takes ownership of it.
func (c *Coordinator) session(ctx context.Context, s *requestTarget) (session, error) {
	c.mu.Lock()
	d := c.sessions[s.id()]
	if d == nil && c.ctx.Err() == nil {
		if d = newQueue(&c.ahead); s.kind == groupKind {
			d = newGroup(s.start)
		}
		h := d.base()
		h.c, h.requestTarget, h.session, h.opened = c, *s, d, make(chan struct{})
		c.sessions[s.id()] = d
		c.tasks.Go(h.open)
	}
	c.mu.Unlock()
	if d == nil {
		return nil, errNotCoordinator
	}
	select {
	case <-d.base().opened:
		return d, d.base().openErr
	case <-ctx.Done():
		return nil, status.New(status.Canceled, "the request was canceled: %w", ctx.Err())
	}
}

// mainStore returns the directory, which is state store 0.
func (c *Coordinator) mainStore(ctx context.Context) (*statestore.Store, error) {
	return c.partStore(ctx, 0)
}

// errNotCoordinator means that this broker is not, or is no longer, the coordinator.
var errNotCoordinator = status.New(status.Unavailable, "this broker is not the coordinator of the group or queue")

// await blocks until the wake channel fires or the given duration has elapsed. It returns an error if ctx is
// canceled or the coordinator is closed.
func (c *Coordinator) await(ctx context.Context, wake <-chan struct{}, long time.Duration) error {
	timer := time.NewTimer(long)
	defer timer.Stop()
	select {
	case <-wake:
	case <-timer.C:
	case <-ctx.Done():
		return canceled(ctx)
	case <-c.ctx.Done():
		return errNotCoordinator
	}
	return nil
}

func canceled(ctx context.Context) error {
	return status.New(status.Canceled, "the request was canceled: %w", ctx.Err())
}
