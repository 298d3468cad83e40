package api

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/roster"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Kafka serves the requests of Kafka clients, which address records by partition and offset. It sees only the topics that have
// the setting partitions, and reports wrong_topic_type for others. A partition that does not exist is topic_not_found, and an
// offset that is out of range is cursor_invalid.
//
// Quotas delay its calls and never reject them for their rate, because Kafka's protocol has no such error.
type Kafka struct{ s *Session }

// Kafka returns the session's operations for Kafka clients.
func (s *Session) Kafka() Kafka { return Kafka{s} }

// Aliases for the types that Kafka uses.
type (
	// KafkaBrokers lists the nodes that Kafka clients can use.
	KafkaBrokers = roster.KafkaCluster
	// KafkaListener is one of a node's two listeners.
	KafkaListener = catalog.KafkaListener
	// KafkaNode is the ID and address of a node.
	KafkaNode = roster.KafkaNode
	// KafkaPartition lists the nodes of a partition.
	KafkaPartition = roster.KafkaPartition
	// KafkaSlice is the part of a stored batch that a fetch delivers.
	KafkaSlice = logreader.PartitionSlice
)

// The listeners for Kafka clients.
const (
	KafkaMain     = catalog.KafkaMain
	KafkaExternal = catalog.KafkaExternal
)

// MaxPartitions is the most partitions that a topic can have.
const MaxPartitions = catalog.MaxPartitions

// KafkaTopic is a topic with its partitions. Its Name is the one that the client uses.
type KafkaTopic struct {
	TopicInfo
	Partitions []KafkaPartition

	topic *topics.Topic
}

// Bytes returns the size of one copy of a partition, as far as this node knows it; see [Kafka.RefreshSizes].
func (t *KafkaTopic) Bytes(partition int32) int64 {
	p, err := t.topic.Partition(partition)
	if err != nil {
		return 0 // the topic has been deleted
	}
	return p.Bytes()
}

// sizeRefreshTimeout is how long an unavailable leader delays the sizes of all partitions.
const sizeRefreshTimeout = 2 * time.Second

// RefreshSizes fetches the sizes of the topics' open segments from their leaders. A partition whose leader does not respond
// keeps its last known size.
func (k Kafka) RefreshSizes(ctx context.Context, list []KafkaTopic) {
	ctx, cancel := context.WithTimeout(ctx, sizeRefreshTimeout)
	defer cancel()
	var group errgroup.Group
	group.SetLimit(maxOffsetQueries)
	for i := range list {
		group.Go(func() error { return list[i].topic.Log().Sync(ctx) })
	}
	_ = group.Wait()
}

// Brokers returns the nodes that Kafka clients can use.
func (k Kafka) Brokers() KafkaBrokers { return *k.cluster() }

// cluster returns the nodes that have the listener on which the client has arrived.
func (k Kafka) cluster() *roster.KafkaCluster {
	listener := KafkaMain
	if k.s.conn != nil {
		listener = k.s.conn.info.KafkaListener
	}
	return k.s.backend.Kafka.KafkaCluster(listener)
}

// open checks a permission and returns a partitioned topic.
func (k Kafka) open(p Permission, name string) (*topics.Topic, error) {
	if err := k.s.resolve(p, &name); err != nil {
		return nil, err
	}
	t, err := k.s.backend.Reader.Lookup(name)
	if err != nil {
		return nil, err
	}
	return t, logreader.CheckPartitioned(t.Info())
}

// Lookup returns a topic on which the client has the permission p.
func (k Kafka) Lookup(p Permission, name string) (TopicInfo, error) {
	t, err := k.open(p, name)
	if err != nil {
		return TopicInfo{}, err
	}
	return kafkaInfo(name, t.Info()), nil
}

// Allows reports whether the client has a permission on a topic. It audits nothing.
func (k Kafka) Allows(p Permission, name string) bool { return k.s.allows(p, name) }

func kafkaInfo(name string, t *catalog.Topic) TopicInfo {
	return TopicInfo{Name: name, ID: t.ID, Type: t.Type, Settings: t.Settings, Created: t.Created}
}

// TopicName returns the name of the topic with the given ID, and reports whether it is among the client's Topics.
func (k Kafka) TopicName(id ident.TopicID) (name string, ok bool) {
	n, ok := k.s.backend.Reader.PartitionedName(id)
	if !ok || n.Tenant != k.s.who.Tenant || n.Namespace != catalog.DefaultNamespace || !k.s.who.CanSee(n.Topic) {
		return "", false
	}
	return n.Topic, true
}

// Topic returns a topic and the nodes of its partitions.
func (k Kafka) Topic(name string) (KafkaTopic, error) {
	t, err := k.open(MayDescribe, name)
	if err != nil {
		return KafkaTopic{}, err
	}
	return kafkaTopic(name, t, k.cluster()), nil
}

func kafkaTopic(name string, t *topics.Topic, cluster *roster.KafkaCluster) KafkaTopic {
	t.Refresh()
	info := t.Info()
	topic := KafkaTopic{TopicInfo: kafkaInfo(name, info), topic: t}
	for _, r := range info.Partitions() {
		topic.Partitions = append(topic.Partitions, cluster.Partition(r))
	}
	return topic
}

// Topics returns the partitioned topics that the client can see in the default namespace of its tenant, in name order. The
// names of other topics have slashes, which Kafka does not allow.
func (k Kafka) Topics(ctx context.Context) (list []KafkaTopic, err error) {
	s, cluster := k.s, k.cluster()
	namespace := catalog.Name{Tenant: s.who.Tenant, Namespace: catalog.DefaultNamespace}
	for from, more := namespace, true; more; {
		var page []TopicInfo
		if page, more, err = s.backend.Tenants.ListTopicsOf(ctx, s.who.Tenant, from, 0, func(catalog.Name) bool { return true }); err != nil {
			return nil, err
		}
		for i := range page {
			if from, err = catalog.ParseInternalName(page[i].Name); err != nil || from.Namespace != namespace.Namespace {
				return list, err
			}
			if page[i].Settings.Partitions == 0 || !s.who.CanSee(from.Topic) {
				continue
			}
			if t, err := s.backend.Reader.Lookup(page[i].Name); err == nil && t.Info().Partitioned() { // it may have been deleted
				list = append(list, kafkaTopic(from.Topic, t, cluster))
			}
		}
	}
	return list, nil
}

// partitionFinder opens the partitions of one request. It checks the permission once for each topic, so that a refusal is
// audited once.
type partitionFinder struct {
	k          Kafka
	permission Permission
	opened     map[string]openedTopic
}

type openedTopic struct {
	t   *topics.Topic
	err error
	// caughtUp is set once the catalog has been synced for a missing partition, with the result syncErr.
	caughtUp bool
	syncErr  error
}

func (k Kafka) finder(p Permission) partitionFinder {
	return partitionFinder{k, p, map[string]openedTopic{}}
}

func (f partitionFinder) find(topic string, partition int32) (topics.Partition, error) {
	o, ok := f.opened[topic]
	if !ok {
		o.t, o.err = f.k.open(f.permission, topic)
		f.opened[topic] = o
	}
	if o.err != nil {
		return topics.Partition{}, o.err
	}
	p, err := o.t.KnownPartition(partition)
	if err != nil && !o.caughtUp {
		o.caughtUp, o.syncErr = true, o.t.CatchUpTo(partition)
		f.opened[topic] = o
		p, err = o.t.KnownPartition(partition)
	}
	if err != nil {
		err = cmp.Or(o.syncErr, err)
	}
	return p, err
}

// Debt returns how long the client's quota would delay its next request.
func (k Kafka) Debt(use Use) time.Duration { return k.s.meter.Debt(use) }

// throttle waits for the client's quota. It fails if ctx is done, or for a write if the storage quota is exhausted.
func (k Kafka) throttle(ctx context.Context, use Use) error {
	if k.s.meter == nil {
		return nil
	}
	if k.s.meter.Wait(ctx, use); ctx.Err() != nil {
		return canceled(ctx)
	}
	if use == Write {
		return k.s.meter.CheckStorage(ctx)
	}
	return nil
}
