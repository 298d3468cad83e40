package leader

import (
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
)

func TestGroupConditionIsRecheckedAfterAppend(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	create := func(key string) *GroupWrite {
		return &GroupWrite{KeyWrite: KeyWrite{Key: []byte(key), IfAbsent: true}, HeldAt: r.Keys().Head()}
	}
	taken := func(g *GroupWrite) bool {
		return len(r.AppendGroup([]*GroupWrite{g}, func([]*GroupWrite, Result, error) {})) == 0
	}
	taken(create("earlier"))
	w.settle(r, quorum.Committed)
	first, second := create("k"), create("k")
	if !taken(first) {
		t.Fatal("a key that is absent is not written")
	}
	if taken(second) || taken(create("k")) {
		t.Error("a key is absent while its value is on the way")
	}
	if w.settle(r, quorum.Committed); taken(second) {
		t.Error("a key is absent that has a value")
	}
}
