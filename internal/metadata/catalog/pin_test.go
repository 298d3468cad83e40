package catalog

import (
	"testing"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/status"
)

func TestPinnedLevelRejectsOlderNodes(t *testing.T) {
	s := New()
	node := PutNode{Node: Node{Store: store1, Process: identity(1), Name: "n1"}}
	apply(t, s, node)
	equal(t, status.CodeOf(refuse(t, s, PinLevel{feature.Latest})), status.NotSupported)

	node.Before, node.Node.Process, node.Node.Attrs = identity(1), identity(2), WithLevel(nil, feature.Latest)
	apply(t, s, node)
	encoded, err := MarshalCommand(PinLevel{feature.Latest})
	equal(t, err, nil)
	pin, err := UnmarshalCommand(encoded)
	equal(t, err, nil)
	apply(t, s, pin)
	equal(t, apply(t, s, PinLevel{feature.Latest - 1}).Repeated, true)
	// A released program reads neither the command nor the snapshot, so it cannot start on this catalog.
	equal(t, minCommandVersion(pin), 9)
	equal(t, s.minVersion(), 9)

	s = reloaded(t, s)
	equal(t, s.PinnedLevel(), feature.Latest)
	downgraded := PutNode{Node: Node{Store: store1, Process: identity(3), Name: "n1"}, Before: identity(2)}
	equal(t, status.CodeOf(refuse(t, s, downgraded)), status.NotSupported)
	joining := PutNode{Node: Node{Store: store2, Process: identity(4), Name: "n2"}}
	equal(t, status.CodeOf(refuse(t, s, joining)), status.NotSupported)
	joining.Node.Attrs = WithLevel(nil, feature.Latest)
	apply(t, s, joining)
}
