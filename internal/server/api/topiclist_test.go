package api

import (
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestTopicSearchSkipsOnlyTopicsWithoutPrefix(t *testing.T) {
	var names []catalog.Name
	for _, namespace := range []string{"a", "b"} {
		for _, topic := range []string{"a", "ab", "az", "b", "ba", "bb", "bz", "c"} {
			names = append(names, catalog.Name{Tenant: "t", Namespace: namespace, Topic: topic})
		}
	}
	// examined is the number of names that a search visits if it skips ahead after each one.
	for prefix, examined := range map[string]int{"": 16, "b": 12, "bb": 6, "z": 2, "t/": 16, "t/b": 9, "t/b/b": 7, "u/": 2, "b\x00": 6} {
		q := TopicQuery{Prefix: prefix}
		var visited []catalog.Name
		var from catalog.Name
		for _, n := range names {
			if n.Compare(from) > 0 {
				visited, from = append(visited, n), q.skipAhead(n)
			}
		}
		if slices.ContainsFunc(names, func(n catalog.Name) bool { return q.matches(n) && !slices.Contains(visited, n) }) || len(visited) > examined {
			t.Errorf("the search for %q visited %v, want all matches among at most %d names", prefix, visited, examined)
		}
	}
}

func TestTopicListSkipsTopicsOutsideAllPrefixes(t *testing.T) {
	prefixes := []string{"t/a/m", "t/a/d", "t/b/"}
	for _, c := range []struct{ namespace, last, want string }{
		{"a", "a", "c" + afterAll}, {"a", "d1", "d1"}, {"a", "e", "l" + afterAll}, {"a", "n", afterAll}, {"b", "a", "a"}, {"c", "a", afterAll},
	} {
		if got := skipToAny(catalog.Name{Tenant: "t", Namespace: c.namespace, Topic: c.last}, prefixes); got.Topic != c.want {
			t.Errorf("after %s/%s, the list continues after %q, want %q", c.namespace, c.last, got.Topic, c.want)
		}
	}
}
