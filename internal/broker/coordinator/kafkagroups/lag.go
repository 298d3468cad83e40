package kafkagroups

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/coordinator/backlog"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	"github.com/quirelog/quire/status"
)

// Topic is a partitioned topic that a group subscribes to or has offsets in.
type Topic struct {
	ID   ident.TopicID
	Name catalog.Name
}

// TopicsOf returns the existing topics of a group, sorted by name.
func (svc *Service) TopicsOf(g *Stored) (list []Topic) {
	if g.Err != nil {
		return nil
	}
	for _, short := range svc.scopeOf(g.State) {
		name := catalog.Name{Tenant: g.Tenant, Namespace: catalog.DefaultNamespace, Topic: short}
		if id, err := svc.b.TopicID(name.String()); err == nil {
			if _, ok := svc.b.PartitionedName(id); ok {
				list = append(list, Topic{id, name})
			}
		}
	}
	return list
}

// ScopeOf returns the names on which a client needs a permission in order to see a group, with their tenant. A corrupt group has none.
func (svc *Service) ScopeOf(g *Stored) (names []string) {
	if g.Err != nil {
		return nil
	}
	for _, short := range svc.scopeOf(g.State) {
		names = append(names, catalog.Name{Tenant: g.Tenant, Namespace: catalog.DefaultNamespace, Topic: short}.Short())
	}
	return names
}

// LookUp reads the stored state of a group. It returns nil if there is none.
func (svc *Service) LookUp(ctx context.Context, key []byte) (*Stored, error) {
	l, err := svc.dir.LookUp(ctx, key)
	if err != nil || l.State() == nil {
		return nil, err
	}
	return svc.storedOf(key, l.State()), nil
}

// Describe returns a group's progress in one topic, with its members. It first passes the result of ScopeOf to authorize.
func (svc *Service) Describe(ctx context.Context, topic, group string, authorize func(scope []string) error) (*quirev1.DescribeGroupResponse, error) {
	id, err := svc.b.TopicID(topic)
	if err != nil {
		return nil, err
	}
	var g *Stored
	name, ok := svc.b.PartitionedName(id)
	if ok && svc.b.KnowsStateStore(statestore.Readers) {
		g, err = svc.LookUp(ctx, append(statestore.KafkaGroupPrefix(name.Tenant), group...))
	}
	switch t := (Topic{id, name}); {
	case err != nil:
		return nil, err
	case g != nil && g.Err != nil:
		return nil, g.Err
	case g == nil || !slices.Contains(svc.TopicsOf(g), t):
		return nil, status.New(status.ReaderNotFound, "topic %q has no Kafka group %q", topic, group)
	default:
		if err := authorize(svc.ScopeOf(g)); err != nil {
			return nil, err
		}
		return svc.describe(ctx, g.State, t)
	}
}

func (svc *Service) describe(ctx context.Context, s *kafkagroup.State, t Topic) (*quirev1.DescribeGroupResponse, error) {
	p, err := svc.Measure(ctx, s, t)
	if err != nil {
		return nil, err
	}
	info := svc.b.TopicInfo(t.ID)
	if info == nil {
		return nil, status.New(status.TopicNotFound, "topic %q was deleted", t.Name.Short())
	}
	active := info.Partitions()
	out := &quirev1.DescribeGroupResponse{
		Cursor: widen(info, p.at).Encode(), Lag: p.Lag, Missed: p.Missed, Retention: p.Retention,
		KafkaState: s.Phase().String(), UncommittedParts: uint32(len(p.ends) - len(p.offsets)), Partitions: p.partitions(),
	}
	for _, m := range s.Members() {
		if !s.Reads(m, t.Name.Topic) {
			continue
		}
		name, partitions := strings.ToValidUTF8(m.ID, "?"), s.PartitionsOf(m, t.Name.Topic)
		offsets := map[int32]int64{}
		for _, partition := range partitions {
			if offset, ok := p.offsets[partition]; ok {
				offsets[partition] = offset
			}
			if partition >= 0 && int(partition) < len(out.Partitions) { // the assignment is a client's
				out.Partitions[partition].Member = name
			}
		}
		lag, err := svc.lag(ctx, t, p.at.Share(keyRangesOf(active, offsets)), p.behind(offsets))
		if err != nil {
			return nil, err
		}
		out.Members = append(out.Members, &quirev1.GroupMember{Name: name, Parts: uint32(len(partitions)), Lag: lag})
	}
	return out, nil
}

// Progress is how far a group is behind one topic. Only partitions with a committed offset count, as in Kafka's tools.
type Progress struct {
	Lag *quirev1.Lag
	// Missed counts the records that were removed before the group had committed them.
	Missed uint64
	// RetentionUsed and Retention are the results of backlog.Meter.RetentionUse.
	RetentionUsed float64
	Retention     *quirev1.RetentionRisk

	at           cursors.Cursor
	offsets      map[int32]int64
	starts, ends []int64
}

// behind returns the number of records from the given offsets on.
func (p *Progress) behind(offsets map[int32]int64) (records uint64) {
	for partition, offset := range offsets {
		records += p.behindIn(partition, offset)
	}
	return records
}

func (p *Progress) behindIn(partition int32, offset int64) uint64 {
	return uint64(max(p.ends[partition]-max(offset, p.starts[partition]), 0))
}

// partitions returns the progress in each partition, without the members.
func (p *Progress) partitions() []*quirev1.KafkaPartitionLag {
	list := make([]*quirev1.KafkaPartitionLag, len(p.ends))
	for i := range int32(len(list)) {
		list[i] = &quirev1.KafkaPartitionLag{Partition: i, Start: p.starts[i], End: p.ends[i]}
		if offset, ok := p.offsets[i]; ok {
			list[i].Offset, list[i].Lag = &offset, p.behindIn(i, offset)
		}
	}
	return list
}

// Measure returns the progress of a group in a topic.
func (svc *Service) Measure(ctx context.Context, s *kafkagroup.State, t Topic) (p *Progress, err error) {
	p = &Progress{offsets: committedOffsets(s, t.ID)}
	if p.starts, p.ends, err = svc.b.PartitionBounds(ctx, t.ID); err != nil {
		return nil, err
	}
	for partition, offset := range p.offsets {
		if int(partition) >= len(p.starts) { // the local catalog is behind, or the state is damaged
			delete(p.offsets, partition)
			continue
		}
		p.Missed += uint64(max(p.starts[partition]-offset, 0))
	}
	if p.at, err = svc.b.CursorAt(ctx, t.ID, p.offsets); err != nil {
		return nil, err
	}
	if p.Lag, err = svc.lag(ctx, t, p.at, p.behind(p.offsets)); err != nil {
		return nil, err
	}
	p.RetentionUsed, p.Retention = svc.backlog.RetentionUse(t.Name.Short(), ident.Timestamp(p.Lag.OldestUs))
	return p, nil
}

// lag returns the lag of a cursor that is the given number of records behind.
func (svc *Service) lag(ctx context.Context, t Topic, at cursors.Cursor, records uint64) (*quirev1.Lag, error) {
	lag, err := svc.backlog.Lag(ctx, t.Name.Short(), &backlog.Position{At: at}, records)
	return &quirev1.Lag{Records: records, OldestUs: int64(lag.Oldest)}, err
}

// committedOffsets returns a group's offsets in a topic, by partition. A negative offset stands for none.
func committedOffsets(s *kafkagroup.State, topic ident.TopicID) map[int32]int64 {
	offsets := map[int32]int64{}
	for _, o := range s.OffsetsOf(topic).Offsets {
		if o.Offset >= 0 {
			offsets[o.Partition] = o.Offset
		}
	}
	return offsets
}

// keyRangesOf returns the sorted key ranges of some partitions.
func keyRangesOf(partitions []*catalog.Range, some map[int32]int64) (list []keyspace.KeyRange) {
	for partition := range some {
		list = append(list, partitions[partition].KeyRange)
	}
	slices.SortFunc(list, func(a, b keyspace.KeyRange) int { return cmp.Compare(a.First, b.First) })
	return list
}

// widen turns a result of Broker.CursorAt into a cursor from which a native reader misses nothing. A partition's earlier range must be
// read for all its keys, although the partitions that were split from it are then read from their start.
func widen(info *catalog.Topic, c cursors.Cursor) cursors.Cursor {
	// An ancestor of a partition belongs to one with lower keys, so it comes later here and prevails.
	for _, e := range slices.Backward(c.Entries) {
		if cr, ok := info.Range(e.Place.Range); ok && cr.KeyRange != e.KeyRange {
			c = c.With(cursors.Cursor{Entries: []cursors.Entry{{KeyRange: cr.KeyRange, Place: e.Place}}})
		}
	}
	return c
}
