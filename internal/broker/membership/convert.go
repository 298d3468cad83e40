package membership

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

func ptr[T any](v T) *T { return &v }

// StoreOf converts an ID from its wire form.
func StoreOf(b []byte) (s ident.StoreID) {
	copy(s[:], b)
	return s
}

func nodeToPB(n *catalog.Node) *peerpb.Node {
	return &peerpb.Node{
		Store: n.Store[:], Process: n.Process[:], Name: n.Name, Peer: n.Peer, Listen: n.Listen, Http: n.HTTP, Attributes: n.Attrs,
	}
}

func nodeFromPB(m *peerpb.Node) catalog.Node {
	return catalog.Node{
		Store: StoreOf(m.GetStore()), Process: StoreOf(m.GetProcess()), Name: m.GetName(),
		Peer: m.GetPeer(), Listen: m.GetListen(), HTTP: m.GetHttp(), Attrs: m.GetAttributes(),
	}
}
