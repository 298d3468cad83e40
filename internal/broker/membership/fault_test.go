package membership

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/liveness"
)

func TestCauseNamesPeerThatCatalogLacks(t *testing.T) {
	known, unknown := ident.StoreID{1}, ident.StoreID{2}
	nodes, name := []*catalog.Node{{Store: known, Name: "n1"}}, "the node with store "+unknown.String()
	for want, failed := range map[string]liveness.Links{
		"its network link to n1 is down":           {Outbound: []ident.StoreID{known}, Inbound: []ident.StoreID{known}},
		"its network link to " + name + " is down": {Outbound: []ident.StoreID{unknown}, Inbound: []ident.StoreID{unknown}},
		"it cannot connect to " + name:             {Outbound: []ident.StoreID{unknown}},
	} {
		if got := Explain(nodes, &liveness.Fault{Kind: liveness.LinkFailed, Failed: failed}); got != want {
			t.Errorf("cause = %q, want %q", got, want)
		}
	}
}
