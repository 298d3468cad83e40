package catalog

import (
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	pb "github.com/quirelog/quire/internal/metadata/catalog/catalogpb"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
)

// A node of the first release advertises no level, and keeps the cluster at the floor until it is upgraded or
// replaced.
func TestClusterLevelIsMinimumOfNodes(t *testing.T) {
	s := New()
	equal(t, s.Level(), feature.Latest)
	attrs := map[string]string{"zone": "a"}
	upgraded := PutNode{Node: Node{Store: store1, Process: identity(1), Name: "n1", Attrs: WithLevel(attrs, feature.Latest)}}
	apply(t, s, upgraded)
	equal(t, s.Level(), feature.Latest)
	released := PutNode{Node: Node{Store: store2, Process: identity(2), Name: "n2", Attrs: attrs}}
	apply(t, s, released)
	equal(t, s.Level(), feature.Floor)

	again := released
	again.Before, again.Node.Process, again.Node.Attrs = identity(2), identity(3), WithLevel(attrs, feature.Latest)
	apply(t, s, again)
	equal(t, s.Level(), feature.Latest)

	apply(t, s, PutNode{Node: Node{Store: ident.StoreID{9}, Process: identity(4), Name: "n3"}})
	equal(t, s.Level(), feature.Floor)
	apply(t, s, PutNode{Node: Node{Store: ident.StoreID{10}, Process: identity(5), Name: "n3", Attrs: WithLevel(nil, feature.Latest)}, Replaces: ident.StoreID{9}})
	equal(t, s.Level(), feature.Latest)
}

func TestUserAttrsOmitInternalAttributes(t *testing.T) {
	attrs := map[string]string{"zone": "a"}
	n := Node{Attrs: WithLevel(attrs, feature.Latest)}
	if got := n.UserAttrs(); !maps.Equal(got, attrs) {
		t.Errorf("UserAttrs() = %v for attributes %v", got, n.Attrs)
	}
	full := map[string]string{}
	for i := range MaxAttributes {
		full["a"+strconv.Itoa(i)] = "x"
	}
	if got := WithLevel(full, feature.Latest); !maps.Equal(got, full) {
		t.Errorf("WithLevel added an attribute beyond the limit: %v", got)
	}
}

// Data that the released format can represent must be written in that format, so that older nodes can read it.
func TestEncodingUsesOldestPossibleVersion(t *testing.T) {
	s := New()
	old := createOrders(identity(1))
	for name, c := range map[string]struct {
		window  time.Duration
		version uint32
	}{"the default": {2 * time.Minute, 5}, "none": {0, 6}, "another": {time.Minute, 6}} {
		old.Settings.DuplicateWindow = c.window
		m := new(pb.Command)
		if err := m.UnmarshalVT(encode(t, old)); err != nil || m.Version != c.version {
			t.Errorf("%s is written in version %d, want %d: %v", name, m.Version, c.version, err)
		}
		if level := old.Settings.Needs().Level(); (level > 1) != (c.version > 5) {
			t.Errorf("%s needs level %d", name, level)
		}
	}
	equal(t, s.minVersion(), uint32(5))
	apply(t, s, old)
	old.Settings.DuplicateWindow = 0
	apply(t, s, AlterTopic{Topic: old.ID, Version: 1, Token: identity(7), Settings: old.Settings})
	equal(t, s.minVersion(), uint32(6))
	if _, err := load(slices.Collect(s.snapshot(5))); err == nil {
		t.Error("version 5 snapshot with a non-default window was accepted")
	}
}

func TestNonDefaultNamespaceNeedsVersion7(t *testing.T) {
	s := New()
	create := createOrders(identity(1))
	create.Name, create.AnyNamespace = Name{"acme", "eu", "orders"}, true
	equal(t, minCommandVersion(create), uint32(7))
	decoded, err := UnmarshalCommand(encode(t, create))
	if err != nil {
		t.Fatal(err)
	}
	equal(t, apply(t, s, decoded).Topic.Name, create.Name)
	if _, err := load(slices.Collect(s.Snapshot())); err != nil {
		t.Error(err)
	}
	if _, err := load(slices.Collect(s.snapshot(6))); err == nil {
		t.Error("version 6 snapshot with a non-default namespace was accepted")
	}
}
