package topicfile

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Cluster is the state of a cluster, as far as a plan depends on it and the user may see it.
type Cluster struct {
	// Tenant is the user's tenant, and Level the cluster's feature level.
	Tenant string
	Level  feature.Level
	// Topics holds the existing topics.
	Topics map[catalog.Name]*Existing
	// Unmanaged holds the topics of the file that the user has no permission to manage.
	Unmanaged map[catalog.Name]bool
	// Tenants holds the names of the existing tenants.
	Tenants map[string]bool
	// Quota is the limit on the topics of the user's tenant, or 0 if none applies. QuotaUsed is their number.
	Quota, QuotaUsed uint64
	// Nodes is nil if the user may not see the nodes.
	Nodes *Nodes
}

// Existing is a topic of a cluster.
type Existing struct {
	Topic
	// Groups holds the names of the topic's consumer groups, which a queue cannot have.
	Groups map[string]bool
	// Backlogs holds the unacknowledged records of each queue.
	Backlogs map[string]Backlog
	// QueuesHidden is set if the user may not see the topic's queues.
	QueuesHidden bool
}

// Backlog counts the unacknowledged records of a queue, and those among them that are leased.
type Backlog struct{ Records, Leased uint64 }

// Nodes holds the properties of a cluster's nodes against which topic settings are checked.
type Nodes struct {
	// Attributes has the attributes of each node.
	Attributes []map[string]string
	HasBucket  bool
}

// Resolve returns the full name of a topic that a file lists.
func (c *Cluster) Resolve(name string) catalog.Name {
	n, _ := catalog.ParseName(name) // Parse has validated it
	if !strings.Contains(name, "/") {
		n.Tenant = cmp.Or(c.Tenant, catalog.DefaultTenant)
	}
	return n
}

// checkCreation returns the error with which the cluster would reject a new topic, whatever its settings. created is
// the number of topics that the plan creates before it.
func (c *Cluster) checkCreation(name catalog.Name, created uint64) error {
	switch {
	case name.Tenant != catalog.DefaultTenant && !c.Tenants[name.Tenant]:
		return status.New(status.TenantNotFound, "tenant %q not found: create it first, with `quire access apply` or `quire tenant create`", name.Tenant)
	case c.Quota > 0 && c.QuotaUsed+created >= c.Quota:
		return status.New(status.Quota, "tenant %s would exceed its quota of %d topics", name.Tenant, c.Quota)
	case uint64(len(c.Topics))+created >= catalog.MaxTopics:
		return status.New(status.LimitReached, "the cluster would exceed its limit of %d topics", catalog.MaxTopics)
	}
	return nil
}

// checkSettings returns the error with which the cluster would reject a change of a topic's settings, and the line of
// the cause. If the user may not see enough to decide that, it reports that the change is unverified.
func (c *Cluster) checkSettings(t *Topic, old catalog.Settings) (unverified bool, line int, err error) {
	s := t.Settings
	if !c.Level.Has(s.Needs()) {
		return false, t.Line, status.New(status.NotSupported,
			"its settings require a newer version on all nodes: finish the upgrade, see `quire cluster nodes`")
	}
	// Like the broker, accept an unchanged requirement that the cluster no longer meets.
	newReplicas := s.Replicas != old.Replicas
	newSpread := s.Spread != old.Spread || s.SpreadMin != old.SpreadMin || s.SpreadSoft != old.SpreadSoft
	if c.Nodes == nil {
		return s.Tiered() || newReplicas && s.Replicas > 1 || newSpread && s.CheckZones(0) != nil, 0, nil
	}
	if err := s.CheckBucket(c.Nodes.HasBucket); err != nil {
		return false, t.lineOf("local-age", "local-bytes"), err
	}
	if err := catalog.CheckReplicas(s.Replicas, max(len(c.Nodes.Attributes), 1)); err != nil && newReplicas {
		return false, t.lineOf("replicas"), err
	}
	if err := s.CheckZones(c.Nodes.zones(s.Spread)); err != nil && newSpread {
		return false, t.lineOf("spread-min"), err
	}
	return false, 0, nil
}

// warnings describes the changed settings that the cluster accepts, although it has too few nodes to meet them.
func (c *Cluster) warnings(s, old catalog.Settings) []string {
	if c.Nodes == nil || s.Replicas == old.Replicas {
		return nil
	}
	if nodes := max(len(c.Nodes.Attributes), 1); int(s.Replicas) > nodes {
		return []string{fmt.Sprintf("replicas=%d needs %[1]d nodes, but the cluster has %d, so the topic is under-replicated and "+
			"needs %d live nodes to accept writes: add nodes, or use replicas=auto", s.Replicas, nodes, s.Replicas/2+1)}
	}
	return nil
}

// zones returns the number of distinct values of a node attribute.
func (n *Nodes) zones(attribute string) int {
	values := map[string]bool{}
	for _, attributes := range n.Attributes {
		values[attributes[attribute]] = true
	}
	delete(values, "")
	return len(values)
}
