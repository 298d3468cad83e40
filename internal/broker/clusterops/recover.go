package clusterops

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// RecoveryReport describes the cluster after Recover.
type RecoveryReport struct {
	// Node is the owner of the recovered directory. Left names the other nodes that may rejoin, and Lost the
	// nodes that were removed.
	Node       string
	Left, Lost []string
	// Topics names the topics that may have lost acknowledged records.
	Topics []string
	// OldOwner is the ID under which the cluster wrote to its bucket until now, or empty.
	OldOwner string
}

// Recover restores service after the permanent loss of a majority of nodes (R13). It removes the named nodes
// from the catalog in dir, which must not be in use by a broker. The cluster continues with the data in dir and
// on the remaining nodes. Data that only the lost nodes had is lost.
func Recover(fs vfs.FS, dir string, lost []string) (out RecoveryReport, err error) {
	store, err := storage.Open(fs, dir, storage.Config{})
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	gone, err := checkLost(store, lost)
	if err != nil {
		return out, err
	}
	plane, err := controlplane.Open(store, controlplane.Config{Clock: time.Now, Alone: true})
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
	if err := skipStateStoreEpochs(ctx, plane); err != nil {
		return out, err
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
	if len(gone) == 0 { // the named nodes were removed already
		out.Lost = slices.Clone(lost)
	}
	if out.OldOwner, err = renewOwner(ctx, plane); err != nil {
		return out, err
	}
	slices.Sort(out.Left)
	slices.Sort(out.Lost)
	slices.Sort(out.Topics)
	return out, plane.Follow(ctx)
}

// skipStateStoreEpochs keeps the state stores from reusing an epoch that the recovered catalog does not know of. The
// effects of transactions are numbered by their store's epoch, and a range skips numbers below the last that it has
// applied (T7).
func skipStateStoreEpochs(ctx context.Context, plane *controlplane.Control) error {
	for _, t := range plane.Topics() {
		if !slices.Contains(statestore.StateTopics(), t.Name.Short()) {
			continue
		}
		if _, err := plane.Propose(ctx, catalog.SkipEpochs{Topic: t.ID, Token: ident.NewIncarnation()}); err != nil {
			return err
		}
	}
	return nil
}

// renewOwner clears the owner ID under which the cluster writes to its bucket, so that it generates a new one, and
// returns the old ID. The recovered catalog may be older than the bucket, and the "lost" nodes may still be running, so
// the cluster must not delete any existing object.
func renewOwner(ctx context.Context, plane *controlplane.Control) (old string, err error) {
	var record catalog.Bucket
	if plane.ViewRoot(func(s *catalog.State) { record = s.Bucket() }); record.Owner.IsZero() {
		return "", nil
	}
	next := catalog.Bucket{Location: record.Location, Token: ident.NewIncarnation(), Predecessors: record.Lineage()}
	_, err = plane.Propose(ctx, catalog.PutBucket{Bucket: next, Before: record.Token})
	return record.Owner.String(), err
}

// mayLose reports whether less than a majority of a segment's replicas survives, so that acknowledged records
// may be missing from all of them.
func mayLose(g *catalog.OpenSegment, lost map[ident.StoreID]bool) bool {
	return g.CountReplicas(func(s ident.StoreID) bool { return !lost[s] }) <= len(g.Replicas)/2
}

// checkLost validates the names of the lost nodes against the store's catalog, without modifying it, and
// returns their store IDs.
func checkLost(store *storage.Store, lost []string) (map[ident.StoreID]bool, error) {
	state, err := controlplane.Inspect(store)
	if err != nil {
		return nil, err
	}
	stores := map[ident.StoreID]bool{}
	var names, removed []string
	for _, n := range state.Nodes() {
		if n.Lost {
			removed = append(removed, n.Name)
			continue
		}
		names = append(names, n.Name)
		if slices.Contains(lost, n.Name) {
			stores[n.Store] = true
		}
	}
	switch least := planner.VoterCount(len(names))/2 + 1; {
	case len(names) == 1 && len(removed) > 0 && len(stores) == 0:
		// Earlier releases could remove a node that the last remaining node still needed as a voter.
		if len(lost) == 0 || slices.ContainsFunc(lost, func(name string) bool { return !slices.Contains(removed, name) }) {
			return nil, status.New(status.InvalidArgument,
				"unknown name among the lost nodes: only %s is left in this cluster, and the removed nodes are %s", names[0], strings.Join(removed, ", "))
		}
	case len(names) < 2:
		return nil, status.New(status.InvalidArgument, "this data directory does not belong to a multi-node cluster")
	case len(stores) < len(lost):
		return nil, status.New(status.InvalidArgument,
			"unknown or repeated name among the lost nodes: the nodes of this cluster are %s", strings.Join(names, ", "))
	case stores[store.Identity()]:
		return nil, status.New(status.InvalidArgument, "this data directory belongs to a node that is listed as lost")
	case len(stores) < least:
		return nil, status.New(status.InvalidArgument,
			"with %d of %d nodes lost, a majority may remain: start the other nodes, then remove the lost ones with `quire cluster remove`", len(stores), len(names))
	}
	return stores, nil
}
