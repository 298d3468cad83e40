package coordinator

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/ownership"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

const (
	// moveConcurrency is the number of groups and queues that move at a time.
	moveConcurrency = 16
	// scanPauseFactor is how many times longer than a scan of the directory the pause after it lasts, up to
	// Config.SweepEvery. It limits the cost of a large directory that keeps changing.
	scanPauseFactor = 10
	// topicsPerTick is the average number of topics whose settings are compared with those of the state stores in
	// one maintenance interval.
	topicsPerTick = 1000
)

// spreader spreads the groups and queues over one state store per node. It also gives the stores as many replicas and
// zones as the topics that those groups and queues read. It acts only while this broker leads the directory.
type spreader struct {
	c *Coordinator
	// stores is the number of stores in the last plan, or 0 if this broker has not planned since it last became
	// the directory's leader.
	stores int
	// due is the time of the next periodic plan. A new group or queue, or a change in the number of nodes, triggers a
	// plan sooner, but not before earliest.
	due, earliest time.Time
	// backoff is the pause after a plan that could not be carried out.
	backoff time.Duration
	// topics lists the topics that have groups or queues. It is nil until the directory has been scanned.
	topics []ident.TopicID
	ticks  int
}

func (c *Coordinator) spreadLoop() {
	s := spreader{c: c}
	for c.env.Await(c.env.Ctx, nil, c.cfg.MaintenanceEvery+coord.PollInterval/2) == nil {
		s.tick()
	}
}

func (s *spreader) tick() {
	c := s.c
	if !s.active() {
		s.stores, s.topics = 0, nil
		return
	}
	stores, now := min(c.b.NodeCount(), statestore.MaxStores), time.Now()
	if stores == 1 && s.stores == 1 && s.backoff == 0 {
		return // everything is in the directory, and stays there
	}
	// Adjust the stores' replication first, because a store that needs more nodes than remain cannot be scanned.
	if s.ticks++; s.ticks > len(s.topics)/topicsPerTick {
		s.ticks = 0
		c.b.ProtectStateStores(c.env.Ctx, s.topics)
	}
	if now.Before(s.earliest) || !c.sessions.TakeCreated() && stores == s.stores && now.Before(s.due) {
		return
	}
	s.stores, s.due = stores, now.Add(c.cfg.SweepEvery)
	moves, err := s.plan()
	s.earliest = time.Now().Add(min(scanPauseFactor*time.Since(now), c.cfg.SweepEvery))
	if err == nil {
		err = s.execute(moves)
	}
	if err == nil || c.env.Ctx.Err() != nil {
		s.backoff = 0
		return
	}
	s.backoff = backoff.Policy{Min: c.cfg.MaintenanceEvery, Max: c.cfg.SweepEvery}.Next(s.backoff)
	s.due = time.Now().Add(s.backoff)
	if s.backoff == c.cfg.SweepEvery { // earlier failures are normal during a failover
		c.env.Log.Warn("failed to spread groups and queues over the nodes", "err", err)
	}
}

// active reports whether this broker leads the directory.
func (s *spreader) active() bool {
	c := s.c
	if !c.b.KnowsStateStore(statestore.Readers) {
		return false
	}
	main, err := c.dir.Main(c.env.Ctx)
	return err == nil && main.Home(nil).IsZero()
}

// plannedMove is a group or queue, given by its key, and the store to which it should move.
type plannedMove struct {
	key []byte
	to  int
}

// plan scans the directory and returns the moves that would spread the groups and queues. Groups and queues are
// spread separately, because they cost their coordinators very different amounts. The shards of sharded queues have
// fixed stores.
func (s *spreader) plan() (moves []plannedMove, err error) {
	ctx, cancel := context.WithTimeout(s.c.env.Ctx, time.Minute)
	defer cancel()
	topics, hasKafkaGroups := map[ident.TopicID]bool{}, false
	for _, k := range append(directory.Kinds(), directory.KafkaGroup) {
		var keys [][]byte
		var readers []planner.Reader
		err := s.c.dir.Scan(ctx, []byte{byte(k)}, func(key []byte, entry ownership.Stored) error {
			topic := ident.TopicID(key[1:])
			if s.c.b.Deleted(topic) {
				return nil
			}
			if k == directory.KafkaGroup {
				hasKafkaGroups = true
			} else {
				topics[topic] = true
			}
			if k != directory.Queue || entry.Store > 0 || !rq.LayoutOf(entry.State).IsSharded() {
				keys = append(keys, slices.Clone(key))
				readers = append(readers, planner.Reader{Hash: xxh3.Hash(key), Store: entry.Store})
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		for i, to := range planner.SpreadReaders(readers, s.stores) {
			if to != readers[i].Store {
				moves = append(moves, plannedMove{keys[i], to})
			}
		}
	}
	// A scan of the states would tell which partitioned topics the Kafka groups read, but costs far more than protecting all.
	if hasKafkaGroups {
		for _, id := range s.c.b.PartitionedTopics() {
			topics[id] = true
		}
	}
	s.topics = slices.AppendSeq(make([]ident.TopicID, 0, len(topics)), maps.Keys(topics))
	return moves, nil
}

// execute creates the missing stores and carries out the moves. It returns the first error, but tries all moves
// unless a store is unavailable.
func (s *spreader) execute(moves []plannedMove) error {
	c := s.c
	var used [statestore.MaxStores]bool
	for _, m := range moves {
		used[m.to] = true
	}
	for number, name := range statestore.StateTopics() {
		if used[number] && !c.b.KnowsStateStore(name) {
			if err := c.createStore(number); err != nil {
				return err
			}
		}
	}
	c.b.ProtectStateStores(c.env.Ctx, s.topics)
	moving, ctx := errgroup.WithContext(c.env.Ctx)
	moving.SetLimit(moveConcurrency)
	errs := make([]error, len(moves))
	for i, m := range moves {
		moving.Go(func() error {
			if ctx.Err() == nil {
				errs[i] = c.requestMove(m)
			}
			if errs[i] == error(errNoCoordinator) {
				return errs[i] // each further move would wait for coord.Timeout too
			}
			return nil
		})
	}
	_ = moving.Wait()
	return cmp.Or(errs...)
}

// createStore creates a state store. If it belongs on another broker, it moves there at once, while it is still empty.
func (c *Coordinator) createStore(number int) error {
	ctx, cancel := context.WithTimeout(c.env.Ctx, coord.Timeout)
	defer cancel()
	if _, err := c.dir.Store(ctx, number); err != nil {
		return err
	}
	c.moveStores(c.b.PlanStoreMoves(), func(m planner.StoreMove) bool { return m.Number == number })
	return nil
}

// requestMove asks the coordinator of a group or queue to move it. It ignores one that no longer exists.
func (c *Coordinator) requestMove(m plannedMove) error {
	request := &peerpb.MoveReaderRequest{Store: uint32(m.to)}
	switch s, ok := c.sessions.TargetOf(m.key); {
	case s.Kind == directory.KafkaGroup:
		request.Tenant, request.KafkaGroup = statestore.SplitKafkaGroupKey(m.key)
	case !ok:
		return nil
	case s.Kind == directory.Group:
		request.Topic, request.Group = s.Topic, s.Name
	default:
		request.Topic, request.Queue = s.Topic, s.Name
	}
	ctx, cancel := context.WithTimeout(c.env.Ctx, 2*coord.Timeout)
	defer cancel()
	_, err := c.Handle(ctx, coord.TypeMoveReader, request)
	if code := status.CodeOf(err); code == status.ReaderNotFound || code == status.TopicNotFound {
		return nil
	}
	return err
}
