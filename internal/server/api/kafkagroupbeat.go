package api

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	"github.com/quirelog/quire/status"
)

// Beat serves a heartbeat of the consumer protocol. The member needs share on the topics that it names. Its pattern
// matches only topics on which it has that permission, and Beat fills in those matches.
func (g KafkaGroup) Beat(ctx context.Context, tickets *KafkaTickets, c KafkaCaller, beat *peerpb.KafkaBeat) (*peerpb.KafkaBeatResult, error) {
	if c.Generation >= kafkagroup.JoinEpoch {
		if err := g.admitSubscription(ctx, c, beat); err != nil {
			return nil, err
		}
	}
	m := g.request(peerpb.KafkaGroupRequest_OP_BEAT, c)
	m.Beat = beat
	ticket := tickets.attach(m)
	res, err := g.extendMembership(ctx, m)
	if ticket.update(res, err); err == nil && res.Beat.GetRematch() != "" {
		err = g.rematch(ctx, c, res.Beat.Rematch)
	}
	return res.GetBeat(), err
}

func (g KafkaGroup) admitSubscription(ctx context.Context, c KafkaCaller, beat *peerpb.KafkaBeat) (err error) {
	if beat.Matches, err = g.match(ctx, beat.GetPattern()); err != nil {
		return err
	}
	topics := slices.Concat(beat.Named.GetNames(), beat.Matches)
	if c.Generation == kafkagroup.JoinEpoch {
		err = g.authorize(ctx, MayShare, topics...)
	} else if len(topics) > 0 {
		err = g.check(MayShare, topics)
	}
	if err != nil {
		return err
	}
	for _, topic := range topics {
		g.s.conn.recordUse(MayShare, g.s.who.Resolve(topic))
	}
	return nil
}

// rematch tells the group which topics a member's pattern matches now.
func (g KafkaGroup) rematch(ctx context.Context, c KafkaCaller, pattern string) (err error) {
	m := g.request(peerpb.KafkaGroupRequest_OP_MATCH, c)
	m.Beat = &peerpb.KafkaBeat{Pattern: &pattern}
	if m.Beat.Matches, err = g.match(ctx, pattern); err == nil {
		_, err = g.sendAsMember(ctx, m)
	}
	if status.CodeOf(err) == status.Overloaded {
		return nil // the member keeps its topics, and the status shows the limit
	}
	return err
}

// match returns the partitioned topics that match a pattern, and that the client may consume.
func (g KafkaGroup) match(ctx context.Context, pattern string) (names []string, _ error) {
	if pattern == "" {
		return nil, nil
	}
	matches, err := kafkagroup.CompilePattern(pattern)
	if err != nil {
		return nil, err
	}
	from := catalog.Name{Tenant: g.s.who.Tenant, Namespace: catalog.DefaultNamespace}
	for more := true; more; {
		var page []TopicInfo
		page, more, err = g.s.backend.Tenants.ListTopicsOf(ctx, from.Tenant, from, 0, func(n catalog.Name) bool { return n.Namespace == catalog.DefaultNamespace })
		if err != nil {
			return nil, err
		}
		for i := range page {
			if ctx.Err() != nil {
				return nil, canceled(ctx)
			}
			if from.Topic = g.s.shortName(page[i].Name); page[i].Settings.Partitions > 0 && g.s.allows(MayShare, from.Topic) && matches(from.Topic) {
				names = append(names, from.Topic)
			}
		}
	}
	return names, nil
}
