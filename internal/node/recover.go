package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/control"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/reconcile"
	"github.com/quirelog/quire/internal/segment"
	"github.com/quirelog/quire/status"
)

// Recovered is what a cluster goes on with after Recover.
type Recovered struct {
	// Node is the one whose directory it was, Left are the others that may come back, and Lost those that may not.
	Node       string
	Left, Lost []string
	// Topics may have lost records that were acknowledged.
	Topics []string
}

// Recover has a cluster go on that has lost a majority of its nodes for ever (R13): with what is in this data
// directory, which no broker has open, and on the nodes that are not named. What only the lost nodes had is lost.
func Recover(fs vfs.FS, dir string, lost []string) (out Recovered, err error) {
	store, err := segment.Open(fs, dir, segment.Config{})
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	gone, err := checkLost(store, lost)
	if err != nil {
		return out, err
	}
	plane, err := control.Open(store, control.Config{Clock: time.Now, Alone: true})
	if err != nil {
		return out, err
	}
	defer plane.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, t := range plane.Topics() {
		if slices.ContainsFunc(t.Ranges, func(r *catalog.Range) bool { return r.Open != nil && mayLose(r.Open, gone) }) {
			out.Topics = append(out.Topics, t.Name.Short())
		}
	}
	for _, n := range plane.Nodes() {
		switch {
		case n.Lost:
		case n.Store == store.Identity():
			out.Node = n.Name
		case gone[n.Store]:
			if _, err := plane.Propose(ctx, catalog.RemoveNode{Store: n.Store, Process: n.Process, AcceptLoss: true}); err != nil {
				return out, err
			}
			out.Lost = append(out.Lost, n.Name)
		default:
			out.Left = append(out.Left, n.Name)
		}
	}
	slices.Sort(out.Left)
	slices.Sort(out.Lost)
	slices.Sort(out.Topics)
	return out, plane.Follow(ctx)
}

// mayLose says whether too few replicas of a segment are left to be sure that one has its end.
func mayLose(g *catalog.OpenSegment, lost map[ident.StoreID]bool) bool {
	return copies(g, func(s ident.StoreID) bool { return !lost[s] }) <= len(g.Replicas)/2
}

// checkLost looks at the catalog of a directory, and changes nothing. It gives the stores of the nodes that are named.
func checkLost(store *segment.Store, lost []string) (map[ident.StoreID]bool, error) {
	state, err := control.Look(store)
	if err != nil {
		return nil, err
	}
	stores := map[ident.StoreID]bool{}
	var names []string
	for _, n := range state.Nodes() {
		if n.Lost {
			continue
		}
		names = append(names, n.Name)
		if slices.Contains(lost, n.Name) {
			stores[n.Store] = true
		}
	}
	switch least := reconcile.Electorate(len(names))/2 + 1; {
	case len(names) < 2:
		return nil, status.New(status.InvalidArgument, "this data directory is not that of a cluster of several nodes")
	case len(stores) < len(lost):
		return nil, status.New(status.InvalidArgument, "the nodes of this cluster are %s", strings.Join(names, ", "))
	case stores[store.Identity()]:
		return nil, status.New(status.InvalidArgument, "this is the data directory of a node that is named as lost")
	case len(stores) < least:
		return nil, status.New(status.InvalidArgument,
			"with %d of %d nodes lost a majority may be left: start the others, and remove the lost ones with `quire cluster remove`", len(stores), len(names))
	}
	return stores, nil
}
