package native

import (
	"context"
	"fmt"
	"sync"

	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// backend is one value for all parts of an api.Backend that these tests use.
type backend interface {
	api.StateBackend
	api.RosterBackend
	api.ReadBackend
	api.WriteBackend
	api.ProducerBackend
	api.KeyBackend
	api.CoordinatorBackend
	api.TenantBackend
	api.TopicBackend
	api.HealthBackend
	api.NodesBackend
	api.VnodesBackend
	api.BackupBackend
}

// fakeBroker is a backend with hooks for tests. Methods without a hook return an empty result immediately.
type fakeBroker struct {
	backend
	produce   func(topics.ProduceRequest, func(leader.Result, error))
	fetch     func(context.Context, logreader.FetchRequest) (logreader.Delivery, error)
	subscribe func(context.Context, logreader.SubscribeRequest) (api.Subscription, error)
	describe  func(context.Context, string) (topics.TopicDescription, error)
	handle    func(context.Context) error
	brokers   func() (api.Brokers, <-chan struct{})

	mu     sync.Mutex
	topics []topics.TopicInfo
}

func (b *fakeBroker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	if b.produce != nil {
		b.produce(req, done)
		return
	}
	done(leader.Result{AppendTime: 42}, nil)
}

// WriteKey, TryReadKey, ReadKey, StartReadKey and ScanKeys behave like a broker without keys.
func (b *fakeBroker) WriteKey(_ leader.KeyWrite, done func(kv.KeyResult, error)) {
	done(kv.KeyResult{Version: "v"}, nil)
}

func (b *fakeBroker) TryReadKey(kv.KeyRead) (kv.KeyValue, bool) {
	return kv.KeyValue{}, false
}

func (b *fakeBroker) ReadKey(context.Context, kv.KeyRead) (kv.KeyValue, error) {
	return kv.KeyValue{}, nil
}

func (b *fakeBroker) StartReadKey(_ kv.KeyRead, done func(kv.KeyValue, error)) {
	done(kv.KeyValue{}, nil)
}

func (b *fakeBroker) ScanKeys(context.Context, kv.KeyScan) (kv.KeyPage, error) {
	return kv.KeyPage{}, nil
}

func (b *fakeBroker) CombineReads(f func()) { f() }

func (b *fakeBroker) WriteLoops() *eventloop.Loops {
	return &eventloop.Loops{Commit: func(f func()) bool { f(); return false }}
}

func (b *fakeBroker) Begin(wire.Message) *wire.PendingResponse { return nil }

func (b *fakeBroker) Handle(ctx context.Context, t wire.Type, _ wire.Message) (wire.Message, error) {
	if b.handle != nil {
		return nil, b.handle(ctx)
	}
	return wire.New(t + 1), nil
}

// Brokers reports a standalone broker unless the test overrides it.
func (b *fakeBroker) Brokers() (api.Brokers, <-chan struct{}) {
	if b.brokers != nil {
		return b.brokers()
	}
	return api.Brokers{}, nil
}

// Fetch reads an empty topic unless the test overrides it.
func (b *fakeBroker) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	if b.fetch != nil {
		return b.fetch(ctx, req)
	}
	return emptyTopic(ctx, req)
}

// emptyTopic serves a fetch from a topic that stays empty. A long poll blocks until it is canceled.
func emptyTopic(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	if req.Wait > 0 {
		<-ctx.Done()
		return logreader.Delivery{}, ctx.Err()
	}
	return logreader.Delivery{Cursor: "c0", AtEnd: true}, nil
}

func (b *fakeBroker) Subscribe(ctx context.Context, req logreader.SubscribeRequest) (api.Subscription, error) {
	if b.subscribe != nil {
		return b.subscribe(ctx, req)
	}
	return newFakeSubscription(), nil
}

func (b *fakeBroker) CreateTopic(
	_ context.Context, name string, typ catalog.TopicType, settings map[string]string,
) (topics.TopicInfo, error) {
	s, err := catalog.ParseSettings(settings)
	if err != nil {
		return topics.TopicInfo{}, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.topics = append(b.topics, topics.TopicInfo{Name: name, Type: typ, Settings: s, Created: 7})
	return b.topics[len(b.topics)-1], nil
}

func (b *fakeBroker) ListTopics(
	_ context.Context, _ bool, after string, limit int,
) ([]topics.TopicInfo, bool, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var found []topics.TopicInfo
	for _, t := range b.topics {
		if t.Name > after {
			found = append(found, t)
		}
	}
	return found[:min(limit, len(found))], len(found) > limit, nil
}

func (b *fakeBroker) DescribeTopic(ctx context.Context, name string) (topics.TopicDescription, error) {
	if b.describe != nil {
		return b.describe(ctx, name)
	}
	i, err := b.find(name)
	if err != nil {
		return topics.TopicDescription{}, err
	}
	return topics.TopicDescription{
		TopicInfo: b.topics[i],
		Ranges: []topics.RangeDescription{{
			ID: 1, Last: 1<<64 - 1, Epoch: 3, Start: 10, End: 30, Records: 20, Bytes: 2000,
			Segments: []topics.SegmentDescription{{ID: 5, Epoch: 3, Start: 10, End: 30, Sealed: true, Bytes: 2000}},
		}},
	}, nil
}

func (b *fakeBroker) AlterTopic(
	_ context.Context, name string, changes map[string]string,
) (topics.TopicInfo, error) {
	i, err := b.find(name)
	if err != nil {
		return topics.TopicInfo{}, err
	}
	if b.topics[i].Settings, err = b.topics[i].Settings.With(changes); err != nil {
		return topics.TopicInfo{}, err
	}
	return b.topics[i], nil
}

func (b *fakeBroker) SplitTopic(_ context.Context, name string, _ []byte) error {
	_, err := b.find(name)
	return err
}

func (b *fakeBroker) RestripeTopic(_ context.Context, name string) error {
	_, err := b.find(name)
	return err
}

func (b *fakeBroker) CompactTopic(_ context.Context, name string) error {
	_, err := b.find(name)
	return err
}

func (b *fakeBroker) MergeTopic(_ context.Context, name string) error {
	_, err := b.find(name)
	return err
}

func (b *fakeBroker) ForceRemoveNode(context.Context, string) error { return nil }

func (b *fakeBroker) DrainNode(context.Context, string, bool) error { return nil }

func (b *fakeBroker) GrowVnodes(context.Context, int) error { return nil }

func (b *fakeBroker) SplitVnode(context.Context, int) error { return nil }

func (b *fakeBroker) Rebalance(context.Context, bool) error { return nil }

func (b *fakeBroker) RemoveNode(_ context.Context, name string) error {
	return status.New(status.NodeNeeded, "the fake has node %s", name)
}

func (b *fakeBroker) ClusterStatus(context.Context) (health.ClusterStatus, error) {
	return health.ClusterStatus{
		Cluster: "c", Led: true, VotersWanted: 3, Topics: 9, UnhealthyTopics: 1,
		Nodes:     []health.NodeStatus{{Name: "n1", Listen: "h:1", HTTP: "h:2", Peer: "h:3", Alive: true, Role: health.RoleLeader}},
		Unhealthy: []health.TopicHealth{{Topic: "orders", Ranges: 5, Blocked: 1, UnderReplicated: 2, Segments: 4, UnderReplicatedSegments: 3, Copies: 1, Wanted: 3, TooFewZones: 1, Zones: 1, ZonesWanted: 2}},
	}, nil
}

func (b *fakeBroker) OpenProducer(topic, _ string) (id batch.ProducerID, session uint64, err error) {
	_, err = b.find(topic)
	return id, 1, err
}

func (b *fakeBroker) CloseProducer(topic string, _ batch.ProducerID, _ uint64) error {
	_, err := b.find(topic)
	return err
}

func (b *fakeBroker) DeleteTopic(_ context.Context, name string) error {
	i, err := b.find(name)
	if err == nil {
		b.topics = append(b.topics[:i], b.topics[i+1:]...)
	}
	return err
}

func (b *fakeBroker) find(name string) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range b.topics {
		if b.topics[i].Name == name {
			return i, nil
		}
	}
	return 0, status.New(status.TopicNotFound, "there is no topic %s", name)
}

// fakeSubscription returns the deliveries that the test sends, when it has credit for a record.
type fakeSubscription struct {
	deliveries chan logreader.Delivery
	closed     chan struct{}

	mu      sync.Mutex
	records uint64
	bytes   uint64
	granted chan struct{}
}

func newFakeSubscription() *fakeSubscription {
	return &fakeSubscription{
		deliveries: make(chan logreader.Delivery),
		closed:     make(chan struct{}),
		granted:    make(chan struct{}, 1),
	}
}

func (s *fakeSubscription) Grant(records, bytes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records += records
	s.bytes += bytes
	select {
	case s.granted <- struct{}{}:
	default:
	}
}

func (s *fakeSubscription) credit() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf("%d records, %d bytes", s.records, s.bytes)
}

func (s *fakeSubscription) Next(ctx context.Context) (logreader.Delivery, error) {
	for {
		s.mu.Lock()
		open := s.records > 0
		if open {
			s.records--
		}
		s.mu.Unlock()
		if open {
			break
		}
		select {
		case <-s.granted:
		case <-ctx.Done():
			return logreader.Delivery{}, ctx.Err()
		}
	}
	select {
	case d, ok := <-s.deliveries:
		if !ok {
			return d, status.New(status.SlowConsumer, "too slow")
		}
		return d, nil
	case <-ctx.Done():
		return logreader.Delivery{}, ctx.Err()
	}
}

func (s *fakeSubscription) Close() { close(s.closed) }

// deliveryOf returns a delivery with one batch of n bytes.
func deliveryOf(n int, cursor string) logreader.Delivery {
	return logreader.Delivery{
		Slices: []logreader.Slice{{Batch: make([]byte, n), Take: 1}},
		Start:  "before " + cursor,
		Cursor: cursor,
	}
}

// serviceOf returns a service without authentication.
func serviceOf(b backend) *api.Service {
	return api.New(api.Config{Backend: api.Backend{
		State: b, Roster: b, Reader: b, Writer: b, Producers: b, Keys: b, Coordinator: b,
		Tenants: b, Topics: b, Health: b, Nodes: b, Vnodes: b, Backups: func() api.BackupBackend { return b },
	}})
}
