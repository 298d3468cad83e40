package membership

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/status"
)

func remoteAt(process byte, written uint64) (r peer.Remote) {
	r.Store, r.Process, r.Written = ident.StoreID{1}, ident.Incarnation{process}, written
	return r
}

func registeredAt(process byte, written uint64) []*catalog.Node {
	return []*catalog.Node{{Store: ident.StoreID{1}, Process: ident.Incarnation{process}, Written: written}}
}

func TestDelayedHandshakeOfRestartedNodeIsNotOutdated(t *testing.T) {
	leader, other := writeProgress{stores: map[ident.StoreID]*storeProgress{}}, writeProgress{stores: map[ident.StoreID]*storeProgress{}}
	other.mergeCatalog(registeredAt(1, 100))
	if err := leader.admit(remoteAt(2, 228)); err != nil {
		t.Fatal(err)
	}
	if early, later := leader.unrecorded(registeredAt(1, 100)), leader.unrecorded(registeredAt(2, 100)); len(early) != 0 || len(later) != 1 {
		t.Errorf("the leader records %v before the new process has registered, and %v afterwards", early, later)
	}
	other.mergeCatalog(registeredAt(2, 228))
	if err := other.admit(remoteAt(3, 226)); status.CodeOf(err) != status.DataOutdated {
		t.Errorf("an older copy of the directory: %v, want data_outdated", err)
	}
	if err := other.admit(remoteAt(2, 226)); err != nil {
		t.Errorf("the registered process is rejected: %v", err)
	}
}
