package membership

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/liveness"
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

func storesToPB(stores []ident.StoreID) (out [][]byte) {
	for _, s := range stores {
		out = append(out, s[:])
	}
	return out
}

func storesFromPB(list [][]byte) (out []ident.StoreID) {
	for _, b := range list {
		out = append(out, StoreOf(b))
	}
	return out
}

func linksFromPB(outbound, inbound [][]byte) liveness.Links {
	return liveness.Links{Outbound: storesFromPB(outbound), Inbound: storesFromPB(inbound)}
}

func faultToPB(f *liveness.Fault) *peerpb.NodeFault {
	if f == nil {
		return nil
	}
	return &peerpb.NodeFault{
		Store: f.Store[:], Kind: string(f.Kind), FailedOutbound: storesToPB(f.Failed.Outbound), FailedInbound: storesToPB(f.Failed.Inbound),
	}
}

func faultFromPB(m *peerpb.NodeFault) *liveness.Fault {
	if m == nil {
		return nil
	}
	return &liveness.Fault{Store: StoreOf(m.Store), Kind: liveness.Kind(m.Kind), Failed: linksFromPB(m.FailedOutbound, m.FailedInbound)}
}

func verdictToPB(v liveness.Verdict) *peerpb.Presence {
	m := &peerpb.Presence{Live: storesToPB(v.Live)}
	for _, f := range v.Faults {
		m.Faults = append(m.Faults, faultToPB(&f))
	}
	return m
}

func verdictFromPB(m *peerpb.Presence) liveness.Verdict {
	v := liveness.Verdict{Live: storesFromPB(m.Live)}
	for _, f := range m.Faults {
		v.Faults = append(v.Faults, *faultFromPB(f))
	}
	return v
}
