// Package kafkagroups serves the consumer groups of Kafka clients. It drives the state machine of package kafkagroup within
// a session, which stores the state.
//
// A Kafka group can read many topics, so it belongs to a tenant and not to a topic (decision 098). It is deleted by a
// client, or once it has neither members nor offsets.
package kafkagroups

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/backlog"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/state/ownership"
	"github.com/quirelog/quire/status"
)

// Broker is the part of a broker that Kafka groups need.
type Broker interface {
	Now() ident.Timestamp
	Level() feature.Level
	// PinKafkaConsumers locks the nodes that lack feature.KafkaConsumers out of the cluster for good.
	PinKafkaConsumers(ctx context.Context) error
	Enable(ctx context.Context, f feature.Feature, what string) error
	Timeline() uint64
	KnowsStateStore(name string) bool
	TopicID(name string) (ident.TopicID, error)
	// TopicInfo returns the local catalog's entry of a topic, or nil.
	TopicInfo(topic ident.TopicID) *catalog.Topic
	// TopicNamed is like TopicInfo for a name.
	TopicNamed(name catalog.Name) *catalog.Topic
	Deleted(topic ident.TopicID) bool
	// CursorAt returns the cursor that is before the given offset in each partition, or at the partition's nearest
	// bound. Other partitions are unassigned.
	CursorAt(ctx context.Context, topic ident.TopicID, offsets map[int32]int64) (cursors.Cursor, error)
	PartitionBounds(ctx context.Context, topic ident.TopicID) (starts, ends []int64, err error)
	RestoredEnds(ctx context.Context, topic ident.TopicID) ([]int64, error)
	// PartitionedName returns the name of a topic, and whether it exists and has partitions.
	PartitionedName(topic ident.TopicID) (catalog.Name, bool)
}

// Config configures a Service.
type Config struct {
	// MaintenanceEvery is how often timeouts are checked.
	MaintenanceEvery time.Duration
	// MemoryBytes limits the memory of the loaded groups.
	MemoryBytes int64
	// OnLimit is called with the name of a limit whenever a request is rejected at it.
	OnLimit func(name string)
	// Resolve may be nil.
	Resolve Resolver
}

// Service creates the sessions of Kafka groups, and reads their stored states. It is safe for concurrent use.
type Service struct {
	env      *coord.Env
	b        Broker
	dir      *directory.Directory
	sessions *session.Table
	backlog  *backlog.Meter
	cfg      Config
	memory   *memory
	// consumersPinned is set once the cluster has pinned feature.KafkaConsumers.
	consumersPinned atomic.Bool
}

// NewService returns a Service, which the caller must register with sessions.
func NewService(env *coord.Env, b Broker, dir *directory.Directory, sessions *session.Table, meter *backlog.Meter, cfg Config) *Service {
	env.Registry.MustRegister(
		sessions.Gauge("quire_kafka_group_members", "Number of members in the Kafka groups coordinated by this broker.",
			func(h session.Handler) int {
				if g, ok := h.(*group); ok {
					return len(g.state.Members())
				}
				return 0
			}),
		sessions.Gauge("quire_kafka_groups_rebalancing", "Number of Kafka groups coordinated by this broker that are in a rebalance.",
			func(h session.Handler) int {
				if g, ok := h.(*group); ok && g.state.Phase() != kafkagroup.Empty && g.state.Phase() != kafkagroup.Stable {
					return 1
				}
				return 0
			}))
	return &Service{env: env, b: b, dir: dir, sessions: sessions, backlog: meter, cfg: cfg, memory: newMemory(cfg.MemoryBytes)}
}

// Run unloads idle groups whenever their memory is full, until the coordinator closes.
func (svc *Service) Run() { svc.memory.pool.Run(svc.env.Ctx) }

// MemoryInUse returns the bytes that are counted against Config.MemoryBytes.
func (svc *Service) MemoryInUse() int64 { return svc.memory.pool.Used() }

// NewSession implements session.Service.
func (svc *Service) NewSession(own *session.Session) (session.Handler, session.Outbox) {
	tenant, _ := statestore.SplitKafkaGroupKey(own.Key)
	return &group{svc: svc, tenant: tenant, own: own, mu: own.Mutex(), used: time.Now()}, session.NoOutbox{}
}

// Remove implements session.Service.
func (svc *Service) Remove(ctx context.Context, key, _ []byte) error {
	return svc.dir.Delete(ctx, key, func(*ownership.Location) error {
		svc.sessions.CloseDeleted(key)
		return nil
	})
}

// Creates reports whether a request creates its group. An invalid one does not.
func Creates(m *peerpb.KafkaGroupRequest) bool {
	switch m.Op {
	case peerpb.KafkaGroupRequest_OP_JOIN:
		return m.Arrival != peerpb.KafkaGroupRequest_ARRIVAL_UNSPECIFIED
	case peerpb.KafkaGroupRequest_OP_COMMIT:
		return callerOf(m).IsStandalone()
	case peerpb.KafkaGroupRequest_OP_TXN_STEP:
		return kafkatxn.Step(m.Step) == kafkatxn.Begin
	case peerpb.KafkaGroupRequest_OP_BEAT:
		return m.Generation == kafkagroup.JoinEpoch
	}
	return false
}

// Precheck returns the response to a request that no group would accept, and otherwise nil.
func Precheck(m *peerpb.KafkaGroupRequest) *peerpb.KafkaGroupResponse {
	var err error
	switch m.Op {
	case peerpb.KafkaGroupRequest_OP_JOIN:
		err = new(joinOf(m)).Check()
	case peerpb.KafkaGroupRequest_OP_BEAT:
		err = new(beatOf(m)).Check()
	}
	if err != nil {
		return rejectionOf(err)
	}
	return nil
}

func (svc *Service) load(key, stored []byte, now kafkagroup.Time) (*kafkagroup.State, error) {
	s, err := kafkagroup.Load(stored, now)
	if err != nil {
		tenant, name := statestore.SplitKafkaGroupKey(key)
		return nil, status.New(status.DataCorrupt, "Kafka group %q of tenant %q is beyond repair (%w): "+
			"delete it with a Kafka admin client, which loses its offsets but no records", name, tenant, err)
	}
	return s, nil
}

// Stored is a group as a broker that does not coordinate it sees it.
type Stored struct {
	Key          []byte
	Tenant, Name string
	// State is nil if the state is corrupt, and Err is then set.
	State *kafkagroup.State
	Err   error
}

func (svc *Service) storedOf(key, state []byte) *Stored {
	g := &Stored{Key: slices.Clone(key)}
	g.Tenant, g.Name = statestore.SplitKafkaGroupKey(key)
	g.State, g.Err = svc.load(key, state, kafkagroup.Time{})
	return g
}

// Scan calls f with each group whose key has the given prefix, in key order. It skips those for which wanted returns false,
// without reading a state that is in another store. wanted may be nil.
func (svc *Service) Scan(ctx context.Context, prefix []byte, wanted func(key []byte, store int) bool, f func(*Stored) error) error {
	if !svc.b.KnowsStateStore(statestore.Readers) {
		return nil
	}
	return svc.dir.Scan(ctx, prefix, func(key []byte, entry ownership.Stored) error {
		if wanted != nil && !wanted(key, entry.Store) {
			return nil
		}
		l, err := svc.dir.Follow(ctx, key, entry)
		if err != nil || l.State() == nil {
			return err
		}
		return f(svc.storedOf(key, l.State()))
	})
}

// Summary is a group in a listing.
type Summary struct {
	Name, State, ProtocolType string
	// BrokerAssigns is set for a group of the consumer protocol.
	BrokerAssigns bool
	// Scope lists the names on which a client needs a permission in order to see the group.
	Scope []string
}

// List returns a tenant's groups, filtered by name. It loads none of them into a session.
func (svc *Service) List(ctx context.Context, tenant string, wanted func(name string) bool) (list []Summary, err error) {
	err = svc.Scan(ctx, statestore.KafkaGroupPrefix(tenant), func(key []byte, _ int) bool {
		_, name := statestore.SplitKafkaGroupKey(key)
		return wanted(name)
	}, func(g *Stored) error {
		s := Summary{Name: g.Name, State: "Unknown", Scope: []string{statestore.KafkaGroups}}
		if g.Err == nil {
			s.State, s.Scope, s.BrokerAssigns = g.State.Phase().String(), svc.scopeOf(g.State), g.State.BrokerAssigns()
			s.ProtocolType, _ = g.State.Protocol()
		}
		list = append(list, s)
		return nil
	})
	return list, err
}

// scopeOf returns the topics that a group subscribes to or has offsets in. Members that are not consumers reveal no topics, so
// statestore.KafkaGroups stands for them.
func (svc *Service) scopeOf(s *kafkagroup.State) []string {
	names := s.Subscriptions()
	for _, t := range s.OffsetTopics() {
		if !svc.b.Deleted(t.ID) {
			names = append(names, t.Name)
		}
	}
	if protocolType, _ := s.Protocol(); protocolType != kafkagroup.ConsumerProtocol && len(s.Members()) > 0 {
		names = append(names, statestore.KafkaGroups)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// memberScopeOf returns the names on which a member needs a permission in order to stay in its group.
func memberScopeOf(s *kafkagroup.State, member string) []string {
	if protocolType, _ := s.Protocol(); protocolType != kafkagroup.ConsumerProtocol {
		return []string{statestore.KafkaGroups}
	}
	return s.SubscriptionOf(member)
}

// formerScopeOf returns the topics that a group has offsets in and no member reads, if identity is its consumer.
func formerScopeOf(s *kafkagroup.State, identity string) (names []string) {
	if identity == "" || identity != s.Consumer() {
		return nil
	}
	subscribed := s.Subscriptions()
	for _, t := range s.OffsetTopics() {
		if _, ok := slices.BinarySearch(subscribed, t.Name); !ok {
			names = append(names, t.Name)
		}
	}
	return names
}

// Holds returns the cursors of the groups that have offsets in a topic, from which retention must keep the log.
func (svc *Service) Holds(ctx context.Context, topic ident.TopicID) (list []cursors.Cursor, err error) {
	name, ok := svc.b.PartitionedName(topic)
	if !ok {
		return nil, nil
	}
	err = svc.Scan(ctx, statestore.KafkaGroupPrefix(name.Tenant), nil, func(g *Stored) error {
		// A corrupt group holds nothing: it might belong to any topic, and would stop the retention of all.
		if g.Err != nil || len(g.State.OffsetsOf(topic).Offsets) == 0 {
			return nil
		}
		at, err := svc.b.CursorAt(ctx, topic, committedOffsets(g.State, topic))
		list = append(list, at)
		return err
	})
	return list, err
}

// Sweep sends a prune request through send for each group that has expired offsets, offsets of deleted topics or nothing at
// all. It also does so for groups with members or open transactions, because their timers run only while the group is loaded.
func (svc *Service) Sweep(ctx context.Context, send func(*peerpb.KafkaGroupRequest) error) error {
	var last error
	err := svc.Scan(ctx, []byte{statestore.KafkaGroupKind}, nil, func(g *Stored) error {
		if g.Err != nil {
			return nil
		}
		gone, err := svc.deletedTopics(topicIDs(g.State))
		now := kafkagroup.Time{Cluster: svc.b.Now()}
		if err != nil || !g.State.HasTimers() && !g.State.Prune(now, gone) && !g.State.IsUnused(now) {
			return err
		}
		err = send(&peerpb.KafkaGroupRequest{Tenant: g.Tenant, Group: g.Name, Op: peerpb.KafkaGroupRequest_OP_PRUNE})
		if status.CodeOf(err) == status.Unavailable {
			return err // each further request might wait as long
		} else if err != nil && status.CodeOf(err) != status.ReaderNotFound {
			last = err
		}
		return nil
	})
	return errors.Join(err, last)
}

func topicIDs(s *kafkagroup.State) (ids []ident.TopicID) {
	for _, t := range s.OffsetTopics() {
		ids = append(ids, t.ID)
	}
	return ids
}

// deletedTopics returns a function that reports which of the topics have been deleted.
func (svc *Service) deletedTopics(ids []ident.TopicID) (func(ident.TopicID) bool, error) {
	deleted := map[ident.TopicID]bool{}
	for _, id := range ids {
		var err error
		if deleted[id], err = svc.dir.TopicIsGone(directory.PrefixOf(directory.Group, id)); err != nil {
			return nil, err
		}
	}
	return func(id ident.TopicID) bool { return deleted[id] }, nil
}
