package httpfront

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestWatchOfLogGetsGapForRemovedValues(t *testing.T) {
	s := open(t)
	s.create("history", catalog.Log, map[string]string{"key-index": "true"})
	const topic = "/v1/topics/history"
	until := func(l *listener, want string) (kinds string) {
		t.Helper()
		for {
			e, ok := l.next()
			if kinds += e.kind + " "; !ok {
				t.Fatalf("the stream ended before %s", want)
			}
			if strings.Contains(e.data, want) {
				return strings.TrimSpace(kinds)
			}
		}
	}
	watch := func(path string) *listener {
		l := s.listen(topic + path + "?retained")
		until(l, "resync-end")
		return l
	}
	s.must("PUT", topic+"/keys/ada", "old")
	plan := s.must("POST", topic+"/trim?dry-run", `{"before":"end"}`).objects(t)[0]
	s.must("PUT", topic+"/keys/bob", "kept")
	all, ada, bob, away := watch("/keys"), watch("/keys/ada"), watch("/keys/bob"), watch("/keys")
	id := away.initialID()
	away.leave()

	s.must("POST", topic+"/trim", fmt.Sprintf(`{"before":%q}`, plan["before"]))
	for _, l := range []*listener{all, ada, s.listen(topic+"/keys?retained", "Last-Event-ID", id)} {
		if got := until(l, `"reason"`); got != "gap" {
			t.Errorf("events %q, want a gap", got)
		}
	}
	later := watch("/keys")
	s.must("PUT", topic+"/keys/bob", "new")
	for _, l := range []*listener{all, bob, later} {
		if got := until(l, `"new"`); got != "change" {
			t.Errorf("events %q, want only the change", got)
		}
	}
}
