package catalog

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/quirelog/quire/status"
)

func TestPutAccessRequiresLatestToken(t *testing.T) {
	s := New()
	put := func(name, value string, before, token byte) PutAccess {
		c := PutAccess{Entry: Access{Name: name, Value: []byte(value)}, Token: identity(token)}
		if before != 0 {
			c.Before = identity(before)
		}
		return c
	}
	apply(t, s, put("b", "1", 0, 1))
	repeat(t, s, put("b", "1", 0, 1))
	conflict(t, s, put("a", "2", 0, 2)) // conflicts with an unseen change, even one to another entry
	apply(t, s, put("a", "2", 1, 2))
	apply(t, s, put("b", "3", 2, 3))
	if list, token := s.Access(); list.len != 2 || list.chunks[0][0].Name != "a" || string(list.chunks[0][1].Value) != "3" || token != identity(3) {
		t.Errorf("%v, %v", list, token)
	}
	back, err := load(snapshot(s))
	if err != nil || !slices.EqualFunc(snapshot(back), snapshot(s), slices.Equal) {
		t.Errorf("snapshot does not round-trip: %v", err)
	}
	apply(t, s, put("b", "", 3, 4))
	if list, _ := s.Access(); list.len != 1 {
		t.Errorf("%d entries are left, want 1", list.len)
	}
	malformed(t, s, put("", "1", 4, 5))
	malformed(t, s, put("x", string(make([]byte, MaxAccessValue+1)), 4, 5))
	malformed(t, s, PutAccess{Entry: Access{Name: "x", Value: []byte("1")}, Before: identity(4)})
}

func TestAccessEntriesAreLimited(t *testing.T) {
	s := New()
	token := identity(1)
	for i := range MaxAccess {
		s.access.load(&Access{Name: fmt.Sprintf("%05d", i), Value: []byte("1")})
	}
	s.accessToken = token
	refuseWith(t, s, status.LimitReached, PutAccess{Entry: Access{Name: "x", Value: []byte("1")}, Before: token, Token: identity(2)})
	apply(t, s, PutAccess{Entry: Access{Name: "00000", Value: []byte("2")}, Before: token, Token: identity(2)})
}

// Backups are built from excerpts, and the CA key would let anyone with a backup impersonate the cluster.
func TestExcerptOmitsSecrets(t *testing.T) {
	s := example(t)
	secret := []byte("the key of the authority")
	apply(t, s, PutAccess{Entry: Access{Name: "authority", Value: secret}, Token: identity(1)})
	if !bytes.Contains(slices.Concat(snapshot(s)...), secret) {
		t.Fatal("catalog snapshot lacks the secret")
	}
	topics := slices.Collect(s.After(Name{}))
	for what, e := range map[string]*State{"an excerpt": s.Excerpt(topics), "a moved catalog": s.Excerpt(topics).Moved(process1)} {
		if bytes.Contains(slices.Concat(snapshot(e)...), secret) {
			t.Errorf("%s contains the secret", what)
		}
	}
}
