package kafkaimport

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/status"
)

// Source is the cluster to import from. The import only reads it, and joins no group.
//
// It sends its own fetches, because franz-go's consumer does not report how far it has read. That is the only way to
// recognize the end of a partition whose last offsets were aborted or compacted.
type Source struct {
	*cluster
	// brokers holds the addresses that the source is known by.
	brokers map[string]bool
	codecs  kgo.Decompressor
}

// OpenSource returns a Source, which connects on first use.
func OpenSource(e Endpoint) (*Source, error) {
	c, err := connect("the source", e)
	if err != nil {
		return nil, err
	}
	s := &Source{c, map[string]bool{}, kgo.DefaultDecompressor()}
	for _, address := range e.Addresses {
		s.brokers[address] = true
	}
	return s, nil
}

// WaitOutOutages makes later requests retry without end, as [Endpoint.Waiting] does.
func (s *Source) WaitOutOutages(waiting func(error)) { s.endpoint.Waiting = waiting }

// sourceTopic is a snapshot of a topic at the source. The slices are indexed by partition.
type sourceTopic struct {
	identity
	id      [16]byte
	leaders []int32
	bounds  []bounds
}

// describe returns the current state of a topic.
func (s *Source) describe(ctx context.Context, topic string) (t *sourceTopic, err error) {
	err = s.retry(ctx, fmt.Sprintf("describe topic %q", topic), func(ctx context.Context) (err error) {
		if t, err = s.metadata(ctx, topic); err != nil {
			return err
		}
		return s.listBounds(ctx, t)
	})
	return t, err
}

func (s *Source) metadata(ctx context.Context, topic string) (*sourceTopic, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || resp.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code {
		return nil, status.New(status.TopicNotFound, "it does not exist")
	}
	for _, b := range resp.Brokers {
		s.brokers[net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))] = true
	}
	found := &resp.Topics[0]
	t := &sourceTopic{identity: identity{Topic: topic}, id: found.TopicID, leaders: make([]int32, len(found.Partitions))}
	if resp.ClusterID != nil {
		t.Cluster = *resp.ClusterID
	}
	if t.id != [16]byte{} {
		t.TopicID = hex.EncodeToString(t.id[:])
	}
	for _, p := range found.Partitions {
		if p.Leader < 0 || p.Partition < 0 || int(p.Partition) >= len(t.leaders) {
			return nil, fmt.Errorf("partition %d has no leader", p.Partition)
		}
		t.leaders[p.Partition] = p.Leader
	}
	return t, kerr.ErrorForCode(found.ErrorCode)
}

// The special timestamps of ListOffsets, and the isolation levels.
const (
	latest, earliest               = -1, -2
	readUncommitted, readCommitted = 0, 1
)

// listBounds asks for the bounds in ascending order, so that they are consistent while the partitions grow.
func (s *Source) listBounds(ctx context.Context, t *sourceTopic) error {
	starts, err := s.listOffsets(ctx, t.Topic, len(t.leaders), earliest, readUncommitted)
	if err != nil {
		return err
	}
	stables, err := s.listOffsets(ctx, t.Topic, len(t.leaders), latest, readCommitted)
	if err != nil {
		return err
	}
	ends, err := s.listOffsets(ctx, t.Topic, len(t.leaders), latest, readUncommitted)
	if err != nil {
		return err
	}
	for i := range int32(len(t.leaders)) {
		t.bounds = append(t.bounds, bounds{starts[i], stables[i], ends[i]})
	}
	return nil
}

func (c *cluster) listOffsets(ctx context.Context, topic string, partitions int, at int64, isolation int8) (map[int32]int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel, req.Topics = isolation, []kmsg.ListOffsetsRequestTopic{{Topic: topic}}
	for i := range partitions {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = int32(i), at
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return nil, err
	}
	offsets := map[int32]int64{}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, fmt.Errorf("partition %d: %w", p.Partition, err)
			}
			offsets[p.Partition] = p.Offset
		}
	}
	if len(offsets) != partitions {
		return nil, fmt.Errorf("it returned the offsets of %d of %d partitions", len(offsets), partitions)
	}
	return offsets, nil
}

// configs returns the configs of a topic.
func (s *Source) configs(ctx context.Context, topic string) (map[string]*string, error) {
	configs := map[string]*string{}
	return configs, s.retry(ctx, fmt.Sprintf("read the configs of topic %q", topic), func(ctx context.Context) error {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}
		resp, err := req.RequestWith(ctx, s.client)
		if err != nil {
			return err
		}
		for _, r := range resp.Resources {
			for _, c := range r.Configs {
				configs[c.Name] = c.Value
			}
			err = errors.Join(err, kerr.ErrorForCode(r.ErrorCode))
		}
		return err
	})
}

// errOutOfRange means that the bounds of a partition have changed so that an offset is no longer in them.
var errOutOfRange = sentinel.New(status.CursorInvalid, "the offset is out of range")

// maxThrottledTime is how long a source's quota may hold back every record before that counts as a failure. Kafka measures its
// quotas over 11 seconds by default.
const maxThrottledTime = 5 * time.Minute

// fetch reads from the start of some of the spans, and makes progress in at least one.
//
// A broker answers a fetch beyond the client's quota with a delay and no records. That is no interruption, after which the next
// response would be discarded. The delay passes outside any attempt, because it may exceed their timeout.
func (s *Source) fetch(ctx context.Context, t *sourceTopic, spans []offsetSpan, turn int) ([]fetched, error) {
	for began := time.Now(); ; {
		list, delay, err := s.fetchOnce(ctx, t, spans, turn, time.Since(began) < maxThrottledTime)
		if err == nil {
			err = sleep(ctx, delay)
		}
		if err != nil || len(list) > 0 {
			return list, err
		}
	}
}

// fetchOnce returns the first response that has records or, if mayThrottle is set, a delay. It asks the leader of a span that
// depends on turn, so that the partitions advance together and the copy has roughly the source's order.
func (s *Source) fetchOnce(ctx context.Context, t *sourceTopic, spans []offsetSpan, turn int, mayThrottle bool) (list []fetched, delay time.Duration, err error) {
	stale := false
	err = s.retry(ctx, fmt.Sprintf("read topic %q", t.Topic), func(ctx context.Context) error {
		if stale {
			fresh, err := s.metadata(ctx, t.Topic)
			if err != nil {
				return err
			}
			copy(t.leaders, fresh.leaders)
		}
		stale = true
		first := turn % len(spans)
		leader := t.leaders[spans[first].partition]
		asked := map[int32]offsetSpan{}
		req := newFetchRequest(t)
		for _, span := range slices.Concat(spans[first:], spans[:first]) {
			if t.leaders[span.partition] == leader {
				p := kmsg.NewFetchRequestTopicPartition()
				p.Partition, p.FetchOffset, p.PartitionMaxBytes = span.partition, span.from, partitionFetchBytes
				req.Topics[0].Partitions, asked[span.partition] = append(req.Topics[0].Partitions, p), span
			}
		}
		resp, err := req.RequestWith(ctx, s.client.Broker(int(leader)))
		if err != nil {
			return fmt.Errorf("broker %d, which leads partition %d: %w", leader, spans[first].partition, err)
		}
		millis, afterResponse := resp.Throttle()
		if delay = 0; afterResponse { // older brokers delay the response themselves
			delay = time.Duration(millis) * time.Millisecond
		}
		switch list, err = decodeFetch(resp, asked, s.codecs); {
		case err != nil || len(list) > 0 || delay > 0 && mayThrottle:
			return err
		case delay > 0:
			return fmt.Errorf("its quota for the client %s has let no record through for %v", producerName, maxThrottledTime)
		}
		return fmt.Errorf("partitions %v returned no records, although they have more", slices.Sorted(maps.Keys(asked)))
	})
	return list, delay, err
}

// partitionFetchBytes is how much a fetch reads from one partition. A broker returns a larger first batch whole.
const partitionFetchBytes = 1 << 20

func newFetchRequest(t *sourceTopic) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.IsolationLevel, req.MinBytes, req.MaxBytes, req.MaxWaitMillis, req.SessionEpoch = readCommitted, 1, roundBytes, 500, -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: t.Topic, TopicID: t.id}}
	return req
}

// Group is a consumer group of the source with its committed offsets.
type Group struct {
	Name    string
	byTopic map[string]commits
}

// Group returns the offsets of a group, which must have no members and must have committed in one of the topics.
func (s *Source) Group(ctx context.Context, name string, topics []string) (g Group, err error) {
	err = s.retry(ctx, fmt.Sprintf("read group %q", name), func(ctx context.Context) error {
		if err := s.checkIdle(ctx, name); err != nil {
			return err
		}
		g = Group{name, map[string]commits{}}
		return s.readCommits(ctx, g)
	})
	if err == nil && !slices.ContainsFunc(topics, func(t string) bool { return g.byTopic[t] != nil }) {
		err = status.New(status.ReaderNotFound, "group %q of the source has no committed offsets in %q", name, topics)
	}
	return g, err
}

// groupsOf returns the offsets in a topic of the named groups, and of all others that the source lists.
func (s *Source) groupsOf(ctx context.Context, topic string, named []string) (map[string]commits, error) {
	names := slices.Clone(named)
	err := s.retry(ctx, "list the groups", func(ctx context.Context) error {
		resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, s.client)
		if err != nil {
			return err
		}
		for _, g := range resp.Groups {
			names = append(names, g.Group)
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	if err != nil && len(named) == 0 {
		return nil, err
	}
	groups := map[string]commits{}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		g := Group{name, map[string]commits{}}
		err := s.retry(ctx, fmt.Sprintf("read group %q", name), func(ctx context.Context) error { return s.readCommits(ctx, g) })
		if err != nil && status.CodeOf(err) != status.NotPermitted {
			return nil, err
		}
		if committed := g.byTopic[topic]; committed != nil {
			groups[name] = committed
		}
	}
	return groups, nil
}

// checkIdle returns an error if a group has members, which could still commit.
func (c *cluster) checkIdle(ctx context.Context, group string) error {
	resp, err := (&kmsg.DescribeGroupsRequest{Groups: []string{group}}).RequestWith(ctx, c.client)
	if err != nil {
		return err
	}
	for _, g := range resp.Groups {
		if len(g.Members) > 0 {
			return errActive(len(g.Members))
		}
		if g.ErrorCode != kerr.GroupIDNotFound.Code {
			err = kerr.ErrorForCode(g.ErrorCode)
		} else {
			err = c.checkNewProtocolIdle(ctx, group)
		}
	}
	return err
}

// checkNewProtocolIdle is checkIdle for the groups of KIP-848, which DescribeGroups does not find.
func (c *cluster) checkNewProtocolIdle(ctx context.Context, group string) error {
	versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, c.client)
	isDescribe := func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == kmsg.ConsumerGroupDescribe.Int16() }
	if err != nil || !slices.ContainsFunc(versions.ApiKeys, isDescribe) {
		return err
	}
	resp, err := (&kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}}).RequestWith(ctx, c.client)
	if err == nil && len(resp.Groups) > 0 && len(resp.Groups[0].Members) > 0 {
		return errActive(len(resp.Groups[0].Members))
	}
	return err
}

func errActive(members int) error {
	return status.New(status.ConditionFailed, "it is in use (members=%d): stop its consumers first", members)
}

func (c *cluster) readCommits(ctx context.Context, g Group) error {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group, req.RequireStable = g.Name, true
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil || resp.ErrorCode == kerr.GroupIDNotFound.Code {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return err
			}
			if p.Offset >= 0 {
				if g.byTopic[t.Topic] == nil {
					g.byTopic[t.Topic] = commits{}
				}
				g.byTopic[t.Topic][p.Partition] = p.Offset
			}
		}
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}
