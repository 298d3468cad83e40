package catalog

import "testing"

func TestWriteModeReachesEveryVnodeButNoExcerpt(t *testing.T) {
	c := NewCatalog(New())
	routed(t, c, AddVnodes{Vnodes: []Vnode{1}})
	routed(t, c, c.Due(Root))
	routed(t, c, PutSite{Site: Site{Token: identity(1)}.Stopped(5)})
	routed(t, c, c.Due(1))
	routed(t, c, AddVnodes{Vnodes: []Vnode{3}})
	routed(t, c, c.Due(1))
	routed(t, c, NoteWriteMode{Vnode: 3}) // an outdated one
	for _, v := range []Vnode{Root, 1, 3} {
		if _, err := reloaded(t, c.State(v)).Apply(createOrders(identity(2))); !IsReadOnly(err) {
			t.Errorf("vnode %d: got %v, want a rejection", v, err)
		}
	}
	if site := c.Excerpt(nil).Site(); site != (Site{}) {
		t.Errorf("an excerpt has %+v", site)
	}
}

func TestDeferredSettingsReturnUnlessOverridden(t *testing.T) {
	topic := &Topic{Settings: DefaultSettings(), Deferred: Deferred{Replicas: 5, HardSpread: true}}
	topic.Settings.SpreadMin, topic.Settings.SpreadSoft = 2, true
	var nodes []*Node
	for i, zone := range []string{"a", "b", "c"} {
		nodes = append(nodes, &Node{Attrs: map[string]string{topic.Settings.Spread: zone}})
		if s := topic.DueSettings(nodes); s.SpreadSoft != (i == 0) || (s.Replicas == 5) != (i == 2) {
			t.Errorf("with %d nodes: soft=%t and replicas=%d", len(nodes), s.SpreadSoft, s.Replicas)
		}
	}
	chosen := topic.Settings
	chosen.Replicas = 2
	if left := topic.Deferred.after(topic.Settings, chosen); left != (Deferred{HardSpread: true}) {
		t.Errorf("after an operator has set replicas, %+v is deferred", left)
	}
}
