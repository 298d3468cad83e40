package health

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

// maxUnhealthy limits the topics that a status lists.
const maxUnhealthy = 1000

// conditions holds everything besides a topic's catalog entry that determines its replication state.
type conditions struct {
	// nodes excludes lost nodes. It is empty on a single-node broker.
	nodes []*catalog.Node
	// alive and full are the sets of stores that are alive, and whose disks are full.
	alive, full map[ident.StoreID]bool
	inventory   repair.Survey
}

// conditionsOf captures the current liveness and disk state of the nodes.
func (rp *Reporter) conditionsOf(nodes []*catalog.Node, alive func(ident.StoreID) bool, inventory repair.Survey) *conditions {
	c := &conditions{nodes, map[ident.StoreID]bool{rp.cfg.Self: true}, map[ident.StoreID]bool{}, inventory}
	for _, n := range nodes {
		c.alive[n.Store], c.full[n.Store] = alive(n.Store), rp.cfg.Members.Full(n.Store)
	}
	return c
}

func (c *conditions) isAlive(s ident.StoreID) bool { return c.alive[s] }
func (c *conditions) isFull(s ident.StoreID) bool  { return c.full[s] }

// sameNodes reports whether c and d differ at most in the segments that the nodes are missing.
func (c *conditions) sameNodes(d *conditions) bool {
	return slices.EqualFunc(c.nodes, d.nodes, (*catalog.Node).SameRegistration) &&
		maps.Equal(c.alive, d.alive) && maps.Equal(c.full, d.full) && c.inventory.SameStores(d.inventory)
}

// replicationTotals is the replication state of all topics.
type replicationTotals struct {
	topics, unhealthy int
	// ranges holds the sums of the topics' counts of ranges and segments.
	ranges TopicHealth
	// withoutMajority is the number of ranges without a majority of live replicas.
	withoutMajority int
	// loads holds the counts of leaders and replicas of each node, in the order of conditions.nodes.
	loads []NodeStatus
	// worst lists up to maxUnhealthy unhealthy topics, worst first.
	worst []TopicHealth
	// bucket describes the topics that are tiered or have objects.
	bucket bucketTotals
	// uncompacted lists the topics for which catalog.Settings.AwaitsCompaction holds, sorted by name.
	uncompacted []string
}

// replicationSummary maintains replicationTotals incrementally, because the cluster status and the metrics are polled
// every few seconds. It subtracts the old entry of each changed topic and adds the new one. Only a change of the
// nodes makes it visit all topics. It is safe for concurrent use, and takes no memory until it is first used.
type replicationSummary struct {
	mu         sync.Mutex
	version    controlplane.Version
	conditions *conditions
	// topics is a slice with an index by ID, because visiting them in the random order of a map misses the CPU's
	// caches and takes several times as long.
	topics      []*catalog.Topic
	index       map[ident.TopicID]int32
	unhealthy   map[ident.TopicID]TopicHealth
	totals      replicationTotals
	loads       nodeLoads // index of totals.loads
	bucket      bucketSummary
	uncompacted map[ident.TopicID]string
}

// changes returns the catalog changes to pass to update. It is a separate step so that the caller can survey the nodes'
// segments in between. The survey is then recent enough to cover every segment in the changes.
func (s *replicationSummary) changes(control *controlplane.Control) controlplane.Delta {
	s.mu.Lock()
	defer s.mu.Unlock()
	return control.ChangesSince(s.version)
}

// update applies a delta and new conditions, and returns the totals. If a concurrent caller has already applied a
// newer delta, it returns that caller's totals.
func (s *replicationSummary) update(d controlplane.Delta, now *conditions) replicationTotals {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.Version >= s.version {
		s.version = d.Version
		if d.All || !now.sameNodes(s.conditions) {
			s.rebuild(d, now)
		} else {
			s.adjust(d, now)
		}
	}
	if s.totals.worst == nil {
		s.totals.worst = worstTopics(s.unhealthy)
	}
	totals := s.totals
	totals.topics, totals.unhealthy, totals.bucket = len(s.topics), len(s.unhealthy), s.bucket.totals()
	totals.loads, totals.worst = slices.Clone(totals.loads), slices.Clone(totals.worst)
	totals.uncompacted = slices.Sorted(maps.Values(s.uncompacted))
	return totals
}

// rebuild computes the totals from all topics.
func (s *replicationSummary) rebuild(d controlplane.Delta, now *conditions) {
	if d.All {
		s.topics, s.index = make([]*catalog.Topic, 0, len(d.Topics)), make(map[ident.TopicID]int32, len(d.Topics))
	}
	s.apply(d)
	s.conditions, s.unhealthy, s.bucket = now, map[ident.TopicID]TopicHealth{}, bucketSummary{}
	s.uncompacted = map[ident.TopicID]string{}
	s.totals = replicationTotals{loads: make([]NodeStatus, len(now.nodes))}
	for i, n := range now.nodes {
		s.totals.loads[i].Store = n.Store
	}
	s.loads = loadsOf(s.totals.loads)
	for _, t := range s.topics {
		s.count(t, 1)
	}
}

// adjust updates the totals for the topics that have changed, or have a segment that a node has gained or lost.
func (s *replicationSummary) adjust(d controlplane.Delta, now *conditions) {
	affected := map[ident.TopicID]bool{}
	for _, t := range d.Topics {
		affected[t.ID] = true
	}
	for _, id := range d.Deleted {
		affected[id] = true
	}
	if segments := now.inventory.Differences(s.conditions.inventory); len(segments) > 0 {
		for _, t := range s.topics {
			if hasAnySegment(t, segments) {
				affected[t.ID] = true
			}
		}
	}
	countAffected := func(sign int) {
		for id := range affected {
			if i, ok := s.index[id]; ok {
				s.count(s.topics[i], sign)
			}
		}
	}
	countAffected(-1)
	s.apply(d)
	s.conditions = now
	countAffected(1)
}

func (s *replicationSummary) apply(d controlplane.Delta) {
	for _, t := range d.Topics {
		if i, ok := s.index[t.ID]; ok {
			s.topics[i] = t
		} else {
			s.index[t.ID], s.topics = int32(len(s.topics)), append(s.topics, t)
		}
	}
	for _, id := range d.Deleted {
		if i, ok := s.index[id]; ok {
			last := len(s.topics) - 1
			s.topics[i], s.index[s.topics[last].ID] = s.topics[last], i
			s.topics = slices.Delete(s.topics, last, last+1)
			delete(s.index, id)
		}
	}
}

// count adds a topic to the totals if sign is 1, and subtracts it if sign is -1.
func (s *replicationSummary) count(t *catalog.Topic, sign int) {
	c, sum := s.conditions, &s.totals
	h := topicHealth(t, c.nodes, c.isAlive, c.isFull, c.inventory.Holds)
	s.loads.add(t, c.inventory.Holds, sign)
	s.bucket.count(t, sign)
	if sign < 0 {
		delete(s.uncompacted, t.ID)
	} else if t.Settings.AwaitsCompaction() {
		s.uncompacted[t.ID] = t.Name.Short()
	}
	sum.ranges.Ranges += sign * h.Ranges
	sum.ranges.Blocked += sign * h.Blocked
	sum.ranges.UnderReplicated += sign * h.UnderReplicated
	sum.ranges.UnderReplicatedSegments += sign * h.UnderReplicatedSegments
	if h.Blocked > 0 {
		sum.withoutMajority += sign * leaderlessRanges(t, c.isAlive, true)
	}
	if h.Blocked+h.UnderReplicated+h.UnderReplicatedSegments+h.TooFewZones == 0 {
		return
	}
	sum.worst = nil
	if sign > 0 {
		s.unhealthy[t.ID] = h
	} else {
		delete(s.unhealthy, t.ID)
	}
}

func hasAnySegment(t *catalog.Topic, ids map[ident.SegmentID]bool) bool {
	for _, r := range t.Ranges {
		for i := range r.Segments {
			if ids[r.Segments[i].ID] {
				return true
			}
		}
	}
	return false
}

// worstTopics returns up to maxUnhealthy of the topics, worst first. It does not sort them all, because every topic is
// unhealthy while one of three nodes is down.
func worstTopics(all map[ident.TopicID]TopicHealth) []TopicHealth {
	compare := func(x, y TopicHealth) int {
		return cmp.Or(cmp.Compare(y.Blocked, x.Blocked), cmp.Compare(x.Copies, y.Copies), cmp.Compare(x.Topic, y.Topic))
	}
	var list []TopicHealth
	truncated := false
	for _, h := range all {
		if truncated && compare(h, list[maxUnhealthy-1]) > 0 {
			continue
		}
		if list = append(list, h); len(list) == 2*maxUnhealthy {
			slices.SortFunc(list, compare)
			list, truncated = list[:maxUnhealthy], true
		}
	}
	slices.SortFunc(list, compare)
	return list[:min(len(list), maxUnhealthy)]
}
