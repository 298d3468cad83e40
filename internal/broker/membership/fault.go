package membership

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/liveness"
	"github.com/quirelog/quire/status"
)

// Explain describes a node's fault, for logs, errors and the cluster status.
func Explain(nodes []*catalog.Node, f *liveness.Fault) string {
	switch f.Kind {
	case liveness.DiskStalled:
		return fmt.Sprintf("a write to its disk did not complete within %v", StalledCommit)
	case liveness.Unresponsive:
		return "its connections are open, but it sends no heartbeats"
	case liveness.LinkFailed:
		return explainLinks(namesOf(nodes, f.Failed.Outbound), namesOf(nodes, f.Failed.Inbound))
	}
	return string(f.Kind)
}

func explainLinks(outbound, inbound string) string {
	switch {
	case outbound == inbound:
		return "its network link to " + outbound + " is down"
	case inbound == "":
		return "it cannot connect to " + outbound
	case outbound == "":
		return inbound + " cannot connect to it"
	}
	return "it cannot connect to " + outbound + ", and " + inbound + " cannot connect to it"
}

func namesOf(nodes []*catalog.Node, stores []ident.StoreID) string {
	names := make([]string, len(stores))
	for i, s := range stores {
		names[i] = describeNode(nodes, s)
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// describeNode is like NameOf, but never empty. A verdict can name a node that the local catalog does not have yet, or any more.
func describeNode(nodes []*catalog.Node, s ident.StoreID) string {
	return cmp.Or(NameOf(nodes, s), "the node with store "+s.String())
}

// CheckInService returns an unavailable error with the cause if this node is out of service. It returns nil on a nil
// Cluster.
func (c *Cluster) CheckInService() error {
	if c == nil {
		return nil
	}
	if f := c.Members.Exclusion(); f != nil {
		return status.New(status.Unavailable, "node %s is out of service because %s: use another node", c.cfg.Name, Explain(c.Nodes(), f))
	}
	return nil
}
