package membership

import (
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/status"
)

// writeProgress tracks how far each store has written, from the stores' own reports and from the catalog. It is
// used to reject a data directory that was rolled back to an older copy, which has lost votes and acknowledged
// writes, and a second copy of a directory that is in use (D8).
type writeProgress struct {
	mu     sync.Mutex
	stores map[ident.StoreID]*storeProgress
}

// storeProgress records which process last used a store, and how many group commits the store had completed.
type storeProgress struct {
	process ident.Incarnation
	// written is the highest known count, and observed the highest that this node has received from the store itself.
	written, observed uint64
	heard             time.Time // last contact with the process; zero once it has disconnected
	// registered is the process that the catalog names.
	registered ident.Incarnation
}

// leastFor returns the count that a process other than k.process must have reached. The catalog's count may come from
// the registered process itself, and be newer than a delayed handshake.
func (k *storeProgress) leastFor(process ident.Incarnation) uint64 {
	if process == k.registered {
		return k.observed
	}
	return k.written
}

// peerRejection is this node's reason for rejecting another. It says nothing about this node's own data directory.
type peerRejection struct{ error }

func (e peerRejection) Unwrap() error { return e.error }

const (
	// inUseTimeout is how long after the last contact a store is still considered in use by its process.
	inUseTimeout = time.Second
	// maxTrackedStores limits the number of stores whose count of completed group commits this node tracks.
	maxTrackedStores = 2 * catalog.MaxNodes
)

// admit returns an error if a connecting node's data directory is outdated or in use by another process.
// Otherwise it records the node's progress.
func (h *writeProgress) admit(r peer.Remote) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	k := h.stores[r.Store]
	switch {
	case k == nil || k.process == r.Process:
	case r.Written > 0 && r.Written < k.leastFor(r.Process):
		return peerRejection{status.New(status.DataOutdated,
			"the data directory of node %s is outdated: the cluster last saw it at write position %d, but it is now at %d",
			r.Name, k.written, r.Written)}
	case time.Since(k.heard) < inUseTimeout:
		return peerRejection{status.New(status.DataLocked, "another process is using the data directory of node %s, or a copy of it", r.Name)}
	}
	h.note(r.Store, r.Process, r.Written)
	return nil
}

// observe records the number of group commits that a store reports having completed. It ignores the report if
// it comes from a process other than the one known to use the store.
func (h *writeProgress) observe(store ident.StoreID, process ident.Incarnation, written uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if k := h.stores[store]; k == nil || k.process == process {
		h.note(store, process, written)
	}
}

// note records which process is using a store and how many group commits the store has completed. h.mu must be
// held.
func (h *writeProgress) note(store ident.StoreID, process ident.Incarnation, written uint64) {
	k := h.stores[store]
	if k == nil {
		if len(h.stores) == maxTrackedStores {
			return
		}
		k = &storeProgress{}
		h.stores[store] = k
	}
	k.process, k.written, k.heard = process, max(k.written, written), time.Now()
	k.observed = max(k.observed, written)
}

// Written returns the last known number of group commits that a store has completed, or 0 if it is unknown.
func (c *Cluster) Written(store ident.StoreID) uint64 {
	if store == c.Owner.Store {
		return c.Store.Written()
	}
	c.progress.mu.Lock()
	defer c.progress.mu.Unlock()
	if k := c.progress.stores[store]; k != nil {
		return k.written
	}
	return 0
}

// disconnected marks a store as no longer in use by its last process.
func (h *writeProgress) disconnected(store ident.StoreID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if k := h.stores[store]; k != nil {
		k.heard = time.Time{}
	}
}

// drop stops tracking a store.
func (h *writeProgress) drop(store ident.StoreID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.stores, store)
}

// mergeCatalog updates the stores' known counts of completed group commits with the counts recorded in the
// catalog.
func (h *writeProgress) mergeCatalog(nodes []*catalog.Node) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, n := range nodes {
		if k := h.stores[n.Store]; k != nil {
			k.written, k.registered = max(k.written, n.Written), n.Process
		} else if n.Written > 0 && len(h.stores) < maxTrackedStores {
			h.stores[n.Store] = &storeProgress{process: n.Process, registered: n.Process, written: n.Written}
		}
	}
}

// noteAfter is the number of group commits by which a store must advance before the catalog is updated. The
// update itself causes some, so without a threshold an idle cluster would keep writing.
const noteAfter = 16

// unrecorded returns the stores whose count of completed group commits is far enough ahead of the catalog's (by
// more than noteAfter) to be recorded again. It skips a store whose process has not registered yet, because the count
// would be attributed to the previous process.
func (h *writeProgress) unrecorded(nodes []*catalog.Node) (list []catalog.Written) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, n := range nodes {
		if k := h.stores[n.Store]; k != nil && !n.Lost && k.process == n.Process && k.written > n.Written+noteAfter {
			list = append(list, catalog.Written{Store: n.Store, Rounds: k.written})
		}
	}
	return list
}
