package node

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/roster"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
)

// Aliases for the results of the delegating methods.
type (
	// ClusterStatus is health.ClusterStatus.
	ClusterStatus = health.ClusterStatus
	// Brokers is roster.Brokers.
	Brokers = roster.Brokers
	// Directory is roster.Directory.
	Directory = roster.Directory
)

// AccessEntries calls the method of b.Access.
func (b *Broker) AccessEntries() (entries []*catalog.Access, token ident.Incarnation, changed <-chan struct{}) {
	return b.Access.AccessEntries()
}

// PutAccess calls the method of b.Access.
func (b *Broker) PutAccess(ctx context.Context, entry catalog.Access, before ident.Incarnation) error {
	return b.Access.PutAccess(ctx, entry, before)
}

// SyncCatalog calls the method of b.Access.
func (b *Broker) SyncCatalog(ctx context.Context) error {
	return b.Access.SyncCatalog(ctx)
}

// StoredBytes calls the method of b.Tenants.
func (b *Broker) StoredBytes(ctx context.Context, list []*catalog.Topic) uint64 {
	return b.Tenants.StoredBytes(ctx, list)
}

// ListTopics calls the method of b.Tenants.
func (b *Broker) ListTopics(ctx context.Context, internal bool, after string, limit int) ([]topics.TopicInfo, bool, error) {
	return b.Tenants.ListTopics(ctx, internal, after, limit)
}

// ListTopicsOf calls the method of b.Tenants.
func (b *Broker) ListTopicsOf(ctx context.Context, tenant string, from catalog.Name, limit int, shown func(catalog.Name) bool) ([]topics.TopicInfo, bool, error) {
	return b.Tenants.ListTopicsOf(ctx, tenant, from, limit, shown)
}

// TopicsOf calls the method of b.Tenants.
func (b *Broker) TopicsOf(tenant string) (list []*catalog.Topic) {
	return b.Tenants.TopicsOf(tenant)
}

// CreateTopic calls the method of b.Tenants.
func (b *Broker) CreateTopic(ctx context.Context, name string, typ catalog.TopicType, settings map[string]string) (topics.TopicInfo, error) {
	return b.Tenants.CreateTopic(ctx, name, typ, settings)
}

// CreateRestoredTopic calls the method of b.Tenants.
func (b *Broker) CreateRestoredTopic(ctx context.Context, name string, typ catalog.TopicType, settings map[string]string) (topics.TopicInfo, error) {
	return b.Tenants.CreateRestoredTopic(ctx, name, typ, settings)
}

// TopicID calls the method of b.Logs.
func (b *Broker) TopicID(name string) (ident.TopicID, error) {
	return b.Logs.TopicID(name)
}

// TopicName calls the method of b.Logs.
func (b *Broker) TopicName(id ident.TopicID) (name string, ok bool) {
	return b.Logs.TopicName(id)
}

// KeyedTopic calls the method of b.Logs.
func (b *Broker) KeyedTopic(name string) (keyed, compacted bool, err error) {
	return b.Logs.KeyedTopic(name)
}

// Ranges calls the method of b.Logs.
func (b *Broker) Ranges(topic string) (int, error) {
	return b.Logs.Ranges(topic)
}

// KeyRangeOf calls the method of b.Logs.
func (b *Broker) KeyRangeOf(topic string, id ident.RangeID) (keyspace.KeyRange, bool) {
	return b.Logs.KeyRangeOf(topic, id)
}

// DuplicateWindow calls the method of b.Logs.
func (b *Broker) DuplicateWindow(topic string) (ident.TopicID, time.Duration, error) {
	return b.Logs.DuplicateWindow(topic)
}

// Deletions calls the method of b.Logs.
func (b *Broker) Deletions() (n uint64) {
	return b.Logs.Deletions()
}

// Deleted calls the method of b.Logs.
func (b *Broker) Deleted(id ident.TopicID) (gone bool) {
	return b.Logs.Deleted(id)
}

// TrimFilter calls the method of b.Logs.
func (b *Broker) TrimFilter(topic string) func(keyindex.Place) bool {
	return b.Logs.TrimFilter(topic)
}

// Removals calls the method of b.Logs.
func (b *Broker) Removals(topic string) logreader.Removals {
	return b.Logs.Removals(topic)
}

// RetentionUse calls the method of b.Logs.
func (b *Broker) RetentionUse(topic string, appended ident.Timestamp) (use planner.RetentionUse, limit string) {
	return b.Logs.RetentionUse(topic, appended)
}

// RecordsAt calls the method of b.Logs.
func (b *Broker) RecordsAt(ctx context.Context, topic string, places []keyindex.Place, f func(i int, h *batch.Header, v *batch.View)) error {
	return b.Logs.RecordsAt(ctx, topic, places, f)
}

// Fetch calls the method of b.Logs.
func (b *Broker) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	return b.Logs.Fetch(ctx, req)
}

// Subscribe calls the method of b.Logs.
func (b *Broker) Subscribe(ctx context.Context, req logreader.SubscribeRequest) (*logreader.Subscription, error) {
	return b.Logs.Subscribe(ctx, req)
}

// Resolve calls the method of b.Logs.
func (b *Broker) Resolve(ctx context.Context, topic string, s logreader.Start) (cursors.Cursor, error) {
	return b.Logs.Resolve(ctx, topic, s)
}

// Normalize calls the method of b.Logs.
func (b *Broker) Normalize(topic string, c cursors.Cursor) (cursors.Cursor, error) {
	return b.Logs.Normalize(topic, c)
}

// Lag calls the method of b.Logs.
func (b *Broker) Lag(ctx context.Context, topic string, c cursors.Cursor) (logreader.Lag, error) {
	return b.Logs.Lag(ctx, topic, c)
}

// Behind calls the method of b.Logs.
func (b *Broker) Behind(ctx context.Context, topic ident.TopicID, readers []cursors.Cursor) (name string, records []uint64, err error) {
	return b.Logs.Behind(ctx, topic, readers)
}

// BindEffects calls the method of b.Host.
func (b *Broker) BindEffects(effects []outbox.Effect) error {
	return b.Host.BindEffects(effects)
}

// CheckKeyMemory calls the method of b.Host.
func (b *Broker) CheckKeyMemory() error {
	return b.Host.CheckKeyMemory()
}

// Deliver calls the method of b.Host.
func (b *Broker) Deliver(d *outbox.Delivery, done func(outbox.Receipt, error)) {
	b.Host.Deliver(d, done)
}

// BatchWrites calls the method of b.Host.
func (b *Broker) BatchWrites(f func()) {
	b.Host.BatchWrites(f)
}

// CheckNewKeys calls the method of b.Host.
func (b *Broker) CheckNewKeys(ctx context.Context, effects []outbox.Effect) error {
	return b.Host.CheckNewKeys(ctx, effects)
}

// BusyQueueRate calls the method of b.Host.
func (b *Broker) BusyQueueRate() int {
	return b.Host.BusyQueueRate()
}

// NodeCount calls the method of b.Host.
func (b *Broker) NodeCount() int {
	return b.Host.NodeCount()
}

// NodeName calls the method of b.Host.
func (b *Broker) NodeName() string {
	return b.Host.NodeName()
}

// CancelIfDegraded calls the method of b.Host.
func (b *Broker) CancelIfDegraded(ctx context.Context) (context.Context, context.CancelFunc) {
	return b.Host.CancelIfDegraded(ctx)
}

// QueueTopic calls the method of b.Host.
func (b *Broker) QueueTopic(name string) (ident.TopicID, error) {
	return b.Host.QueueTopic(name)
}

// Produce calls the method of b.Host.
func (b *Broker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	b.Host.Produce(req, done)
}

// MergeTopic calls the method of b.Host.
func (b *Broker) MergeTopic(ctx context.Context, name string) error {
	return b.Host.MergeTopic(ctx, name)
}

// HasStateStore calls the method of b.Host.
func (b *Broker) HasStateStore(name string) bool {
	return b.Host.HasStateStore(name)
}

// StateStore calls the method of b.Host.
func (b *Broker) StateStore(ctx context.Context, name string) (*statestore.Store, error) {
	return b.Host.StateStore(ctx, name)
}

// KnowsStateStore calls the method of b.Host.
func (b *Broker) KnowsStateStore(name string) (known bool) {
	return b.Host.KnowsStateStore(name)
}

// PlanMove calls the method of b.Host.
func (b *Broker) PlanMove(stores []string, which int) func(context.Context) {
	return b.Host.PlanMove(stores, which)
}

// ProtectStateStores calls the method of b.Host.
func (b *Broker) ProtectStateStores(ctx context.Context, readTopics []ident.TopicID) {
	b.Host.ProtectStateStores(ctx, readTopics)
}

// Brokers calls the method of b.Roster.
func (b *Broker) Brokers() (Brokers, <-chan struct{}) {
	return b.Roster.Brokers()
}

// ClientAddresses calls the method of b.Roster.
func (b *Broker) ClientAddresses() []string {
	return b.Roster.ClientAddresses()
}

// Directory calls the method of b.Roster.
func (b *Broker) Directory() Directory {
	return b.Roster.Directory()
}

// ListClientsOn calls the method of b.Roster.
func (b *Broker) ListClientsOn(ctx context.Context, node string, q *quirev1.ListClientsRequest) (*quirev1.ListClientsResponse, error) {
	return b.Roster.ListClientsOn(ctx, node, q)
}

// CloseClientOn calls the method of b.Roster.
func (b *Broker) CloseClientOn(ctx context.Context, node string, q *quirev1.CloseClientRequest) error {
	return b.Roster.CloseClientOn(ctx, node, q)
}

// DrainNode calls the method of b.Nodes.
func (b *Broker) DrainNode(ctx context.Context, name string, drain bool) error {
	return b.Nodes.DrainNode(ctx, name, drain)
}

// Rebalance calls the method of b.Nodes.
func (b *Broker) Rebalance(ctx context.Context, begin bool) error {
	return b.Nodes.Rebalance(ctx, begin)
}

// RemoveNode calls the method of b.Nodes.
func (b *Broker) RemoveNode(ctx context.Context, name string) error {
	return b.Nodes.RemoveNode(ctx, name)
}

// ForceRemoveNode calls the method of b.Nodes.
func (b *Broker) ForceRemoveNode(ctx context.Context, name string) error {
	return b.Nodes.ForceRemoveNode(ctx, name)
}

// RetireSecrets calls the method of b.Nodes.
func (b *Broker) RetireSecrets(ctx context.Context, fingerprints []string) error {
	return b.Nodes.RetireSecrets(ctx, fingerprints)
}

// GrowVnodes calls the method of b.Vnodes.
func (b *Broker) GrowVnodes(ctx context.Context, to int) error {
	return b.Vnodes.GrowVnodes(ctx, to)
}

// SplitVnode calls the method of b.Vnodes.
func (b *Broker) SplitVnode(ctx context.Context, number int) error {
	return b.Vnodes.SplitVnode(ctx, number)
}

// BackupCatalog calls the method of b.Backups.
func (b *Broker) BackupCatalog(ctx context.Context, q *quirev1.BackupCatalogRequest) (*quirev1.BackupCatalogResponse, error) {
	return b.Backups.BackupCatalog(ctx, q)
}

// BackupRecords calls the method of b.Backups.
func (b *Broker) BackupRecords(ctx context.Context, q *quirev1.BackupRecordsRequest) (*quirev1.BackupRecordsResponse, error) {
	return b.Backups.BackupRecords(ctx, q)
}

// CheckBucket calls the method of b.Bucket.
func (b *Broker) CheckBucket(ctx context.Context, q *quirev1.CheckBucketRequest) (*quirev1.CheckBucketResponse, error) {
	return b.Bucket.CheckBucket(ctx, q)
}

// AdoptBucket calls the method of b.Bucket.
func (b *Broker) AdoptBucket(ctx context.Context, q *quirev1.AdoptBucketRequest) (*quirev1.AdoptBucketResponse, error) {
	return b.Bucket.AdoptBucket(ctx, q)
}

// SurveyCredentials calls the method of b.Usage.
func (b *Broker) SurveyCredentials(ctx context.Context) *rotation.Survey {
	return b.Usage.SurveyCredentials(ctx)
}

// InSync calls the method of b.Health.
func (b *Broker) InSync(ctx context.Context) error {
	return b.Health.InSync(ctx)
}

// NodeInSync calls the method of b.Health.
func (b *Broker) NodeInSync(ctx context.Context) error {
	return b.Health.NodeInSync(ctx)
}

// DescribeTopic calls the method of b.Health.
func (b *Broker) DescribeTopic(ctx context.Context, name string) (topics.TopicDescription, error) {
	return b.Health.DescribeTopic(ctx, name)
}

// ClusterStatus calls the method of b.Health.
func (b *Broker) ClusterStatus(ctx context.Context) (ClusterStatus, error) {
	return b.Health.ClusterStatus(ctx)
}

// Shortages calls the method of b.Health.
func (b *Broker) Shortages() (disk, keyMemory bool) {
	return b.Health.Shortages()
}

// Liveness calls the method of b.Health.
func (b *Broker) Liveness(ctx context.Context) *quirev1.ClusterStatusResponse {
	return b.Health.Liveness(ctx)
}

// Log calls the method of b.Host.
func (b *Broker) Log() *slog.Logger {
	return b.Host.Log()
}

// Registry calls the method of b.Host.
func (b *Broker) Registry() prometheus.Registerer {
	return b.Host.Registry()
}

// Level calls the method of b.Host.
func (b *Broker) Level() feature.Level {
	return b.Host.Level()
}

// Degraded calls the method of b.Host.
func (b *Broker) Degraded() bool {
	return b.Host.Degraded()
}

// RequireFeature calls the method of b.Access.
func (b *Broker) RequireFeature(f feature.Feature, what string) error {
	return b.Access.RequireFeature(f, what)
}

// installedServers implements health.Servers with the ClientHandler, once there is one.
type installedServers struct{ b *Broker }

func (s installedServers) Authorities() (none tlsconf.Authorities) {
	if clients, ok := s.b.clients.Load().(ClientHandler); ok {
		return clients.Authorities()
	}
	return none
}

func (s installedServers) ReportAuthorities(r *quirev1.NodeCredentials) {
	if clients, ok := s.b.clients.Load().(ClientHandler); ok {
		clients.ReportAuthorities(r)
	}
}
