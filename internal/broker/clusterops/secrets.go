package clusterops

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// RetireSecrets makes all nodes reject the cluster secrets with the given fingerprints. The broker must be part of a
// cluster.
func (ns *Nodes) RetireSecrets(ctx context.Context, fingerprints []string) error {
	if err := ns.addRetiredSecrets(ctx, fingerprints); err != nil {
		return err
	}
	// Raft syncs the commit index only with the next entry. Without one, nodes that lose power now would accept the old
	// secret again until they have elected a leader.
	return ns.addRetiredSecrets(ctx, nil)
}

func (ns *Nodes) addRetiredSecrets(ctx context.Context, fingerprints []string) error {
	for {
		_, token, _ := ns.cfg.Access.AccessEntries()
		entry := catalog.Access{Name: rotation.RetiredEntry, Value: ns.cfg.Cluster.RetiredSecrets().With(fingerprints).Encode()}
		if err := ns.cfg.Access.PutAccess(ctx, entry, token); !errors.Is(err, catalog.ErrConflict) {
			return err
		}
	}
}
