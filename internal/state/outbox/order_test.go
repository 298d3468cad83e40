package outbox

import (
	"slices"
	"testing"
)

func TestPutsAndAppendsToOneLogDoNotWaitForEachOther(t *testing.T) {
	write := func(kind Kind, t Target, key string) Effect { return Effect{Kind: kind, Topic: t, Key: []byte(key)} }
	s := newScript(t)
	s.commit("a", write(Append, events, "x"), write(Append, stock, "y"), write(Delete, events, "x"), write(Put, events, "y"), write(Put, stock, "x"))
	expectKinds := func(want ...Kind) {
		t.Helper()
		if got := s.sent["events"].Items; !slices.EqualFunc(got, want, func(it Item, k Kind) bool { return it.Kind == k }) {
			t.Errorf("the delivery is %v, want the kinds %v", got, want)
		}
	}
	s.expect("events 1.0", "stock 1.1")
	expectKinds(Put)
	s.succeed("events")
	s.expect()
	s.succeed("stock")
	s.expect("events 1.2 1.4", "stock 1.3")
	expectKinds(Append, Delete)
	s.succeed("events")
	s.succeed("stock")
	s.expect("finished a committed")
}
