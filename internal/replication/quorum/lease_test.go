package quorum

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestRestartsOfPeersDoNotExhaustLeases(t *testing.T) {
	l, err := NewLeases(0, LeaseConfig{Self: catalog.Owner{Store: ident.StoreID{1}}})
	if err != nil {
		t.Fatal(err)
	}
	paused := catalog.Owner{Store: ident.StoreID{2}, Process: ident.Incarnation{1}}
	l.Grant(0, Renewal{Holder: paused})
	for i := range maxHolders + 10 {
		restarted := catalog.Owner{Store: ident.StoreID{3}, Process: ident.Incarnation{byte(i), byte(i >> 8)}}
		if _, ok := l.Grant(Instant(0).Add(time.Duration(i)*time.Second/2), Renewal{Holder: restarted}); !ok {
			t.Fatalf("no lease was granted after %d restarts", i)
		}
	}
	if l.granted[paused] == nil {
		t.Error("the state of a process that may only be paused was dropped")
	}
}
