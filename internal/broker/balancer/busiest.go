package balancer

import (
	"cmp"
	"maps"
	"slices"
)

// maxBusiest limits the length of a ranking of topics.
const maxBusiest = 32

// TopicLoad is the write load of some or all ranges of a topic.
type TopicLoad struct {
	Topic string
	// Rate is the write rate in bytes per second.
	Rate uint64
	// HotKey is set if one of the ranges has a hot key.
	HotKey bool
}

// Busiest ranks the topics by the load of the ranges that this broker led at the last sample. It omits idle and internal
// topics. It is safe for concurrent use, and the caller must not modify the result.
func (b *Balancer) Busiest() []TopicLoad {
	if ranking := b.busiest.Load(); ranking != nil {
		return *ranking
	}
	return nil
}

func (b *Balancer) recordBusiest(ranges []ledRange) {
	var loads []TopicLoad
	for _, l := range ranges {
		if name := l.topic.Info().Name; l.load.Rate > 0 && !name.IsInternal() {
			loads = append(loads, TopicLoad{Topic: name.Short(), Rate: l.load.Rate, HotKey: l.r.Load().HotKey != nil})
		}
	}
	b.busiest.Store(new(Rank(loads)))
}

// Rank sums the loads of each topic, and returns up to 32 topics, the busiest first. Topics with a hot key precede all
// others, so that busier but healthy topics cannot displace them.
func Rank(loads []TopicLoad) []TopicLoad {
	sums := map[string]TopicLoad{}
	for _, l := range loads {
		sum := sums[l.Topic]
		sums[l.Topic] = TopicLoad{Topic: l.Topic, Rate: sum.Rate + l.Rate, HotKey: sum.HotKey || l.HotKey}
	}
	ranking := slices.SortedFunc(maps.Values(sums), func(x, y TopicLoad) int {
		switch {
		case x.HotKey == y.HotKey:
			return cmp.Or(cmp.Compare(y.Rate, x.Rate), cmp.Compare(x.Topic, y.Topic))
		case x.HotKey:
			return -1
		}
		return 1
	})
	return ranking[:min(len(ranking), maxBusiest)]
}
