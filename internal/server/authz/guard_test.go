package authz

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// shared is a fake catalog shared by several nodes.
type shared struct {
	mu      sync.Mutex
	state   *catalog.State
	changed chan struct{}
	tokens  uint16
}

func newShared() *shared { return &shared{state: catalog.New(), changed: make(chan struct{})} }

func (s *shared) AccessEntries() (catalog.AccessList, ident.Incarnation, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entries, token := s.state.Access()
	return entries, token, s.changed
}

func (s *shared) PutAccess(_ context.Context, entry catalog.Access, before ident.Incarnation) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tokens++
	if _, err := s.state.Apply(catalog.PutAccess{Entry: entry, Before: before, Token: ident.Incarnation{14: byte(s.tokens >> 8), 15: byte(s.tokens)}}); err != nil {
		return err
	}
	close(s.changed)
	s.changed = make(chan struct{})
	return nil
}

func (*shared) SyncCatalog(context.Context) error { return nil }

// noTopics implements Tenants.
type noTopics struct{}

func (noTopics) TopicsOf(string) []*catalog.Topic                     { return nil }
func (noTopics) StoredBytes(context.Context, []*catalog.Topic) uint64 { return 0 }

func open(t *testing.T, s *shared) *Guard {
	t.Helper()
	g := New(Config{
		Catalog: s, Tenants: noTopics{}, Clock: time.Now, Log: slog.New(slog.DiscardHandler), Certificates: tlsconf.NewCertificates(time.Now), AuthRequired: true,
	})
	t.Cleanup(g.Close)
	return g
}

func ask(t *testing.T, g *Guard, q *quirev1.AccessRequest) *quirev1.AccessResponse {
	t.Helper()
	m, err := g.HandleAccess(t.Context(), nil, q)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func created(t *testing.T, g *Guard, name string, life time.Duration, allow ...string) string {
	t.Helper()
	return ask(t, g, &quirev1.AccessRequest{
		Action: quirev1.AccessRequest_ACTION_CREATE, Name: name, Allow: allow, ExpiresS: uint64(life / time.Second),
	}).Login
}

func login(t *testing.T, g *Guard, login string) *Session {
	t.Helper()
	s, err := g.Login(tlsconf.Credentials{Login: login})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func TestSessionEndsWhenPermissionsChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		catalog := newShared()
		here, there := open(t, catalog), open(t, catalog)
		over := func(s *Session) bool {
			synctest.Wait()
			return s.Over.Err() != nil
		}
		first := created(t, here, "shop", 0, "read:orders")
		second := created(t, here, "shop", 0)
		third := created(t, here, "other", 0, "read:orders")
		fourth := created(t, here, "brief", time.Minute, "read:orders")
		synctest.Wait() // let the other node see the changes
		a, b, other, brief := login(t, there, first), login(t, there, second), login(t, there, third), login(t, there, fourth)

		id := ask(t, here, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_LIST}).Identities[2].Tokens[0].Id
		ask(t, here, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_REVOKE, Name: "shop", Token: id})
		if !over(a) || over(b) {
			t.Errorf("after revoking only the first token, sessions ended = %v, %v", over(a), over(b))
		}
		if _, err := there.Login(tlsconf.Credentials{Login: first}); status.CodeOf(err) != status.LoginNeeded {
			t.Errorf("a revoked token: %v", err)
		}
		created(t, here, "shop", 0, "read:orders", "write:orders")
		if !over(b) {
			t.Error("session survived a permission change")
		}
		if b = login(t, there, second); !b.Principal().Allows(acl.Write, "orders") {
			t.Error("new login lacks the new permissions")
		}
		if over(brief) {
			t.Error("session ended before its token expired")
		}
		time.Sleep(time.Minute)
		if !over(brief) {
			t.Error("a session outlives its token")
		}
		ask(t, here, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_REVOKE, Name: "shop"})
		if !over(b) || over(other) {
			t.Errorf("revoked identity's session ended = %v, other session ended = %v", over(b), over(other))
		}
	})
}

func TestClusterAlwaysHasAdministrator(t *testing.T) {
	catalog := newShared()
	nodes := []*Guard{open(t, catalog), open(t, catalog), open(t, catalog)}
	// All nodes of a new cluster start at the same time, and exactly one creates the administrator.
	var kept sync.Map
	var made sync.WaitGroup
	wins := make(chan string, len(nodes))
	for i, g := range nodes {
		made.Go(func() {
			won, err := g.Bootstrap(t.Context(), func(login, _ string) error { kept.Store(i, login); return nil })
			if err != nil {
				t.Error(err)
			}
			if login, _ := kept.Load(i); won {
				wins <- login.(string)
			}
		})
	}
	made.Wait()
	if len(wins) != 1 {
		t.Fatalf("%d administrators were created, want 1", len(wins))
	}
	if s := login(t, nodes[2], <-wins); !s.Principal().Admin {
		t.Error("first identity is not an administrator")
	}
	revoke := func(g *Guard, name string) error {
		_, err := g.HandleAccess(t.Context(), nil, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_REVOKE, Name: name})
		return err
	}
	if err := revoke(nodes[0], "admin"); status.CodeOf(err) != status.ConditionFailed {
		t.Errorf("revoking the last administrator = %v, want condition_failed", err)
	}
	grant := func(name string, life uint64, roles ...string) error {
		_, err := nodes[0].HandleAccess(t.Context(), nil, &quirev1.AccessRequest{
			Action: quirev1.AccessRequest_ACTION_CREATE, Name: name, Roles: roles, ExpiresS: life,
		})
		return err
	}
	if err := grant("admin", 0, acl.RoleMonitor); status.CodeOf(err) != status.ConditionFailed {
		t.Errorf("removing the last administrator's role = %v, want condition_failed", err)
	}
	if err := grant("brief", 60, acl.RoleAdmin); err != nil {
		t.Fatal(err)
	}
	if err := revoke(nodes[0], "admin"); status.CodeOf(err) != status.ConditionFailed {
		t.Errorf("revoking the last administrator with a non-expiring token = %v, want condition_failed", err)
	}
	// Two administrators revoke each other at the same time.
	if err := grant("second", 0, acl.RoleAdmin); err != nil {
		t.Fatal(err)
	}
	results := make(chan error, 2)
	go func() { results <- revoke(nodes[0], "admin") }()
	go func() { results <- revoke(nodes[1], "second") }()
	if a, b := <-results, <-results; (a == nil) == (b == nil) {
		t.Errorf("got %v and %v, want exactly one success", a, b)
	}
}

func TestTokenHashCannotLogIn(t *testing.T) {
	catalog := newShared()
	g := open(t, catalog)
	_, token, _ := strings.Cut(created(t, g, "shop", 0, "read:orders"), ".")
	entries, _, _ := catalog.AccessEntries()
	for e := range entries.All() {
		if strings.Contains(string(e.Value), token) {
			t.Errorf("%s has the token: %s", e.Name, e.Value)
		}
	}
}

// company is a fake identity provider whose tokens are valid for a minute.
type company struct{}

func (company) Verify(_ context.Context, token string) (string, time.Time, error) {
	_, name, _ := strings.Cut(token, ".")
	name, _, _ = strings.Cut(name, ".")
	if name == "" {
		return "", time.Time{}, acl.ErrLogin
	}
	return name, time.Now().Add(time.Minute), nil
}

// A client authenticated by a provider or a certificate needs an identity that is marked as external.
func TestExternalLoginRequiresExternalIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Config{
			Catalog: newShared(), Tenants: noTopics{}, Clock: time.Now, Log: slog.New(slog.DiscardHandler), Certificates: tlsconf.NewCertificates(time.Now),
			AuthRequired: true, Provider: company{},
		})
		defer g.Close()
		ask(t, g, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE, Name: "ann", External: true, Allow: []string{"read:orders"}})
		created(t, g, "shop", 0, "read:orders")
		for _, claim := range []tlsconf.Credentials{{Login: "ey.ann.x"}, {Names: []string{"unknown", "ann"}}} {
			s, err := g.Login(claim)
			if err != nil || s.Principal().Name != "ann" {
				t.Fatalf("%+v: %v", claim, err)
			}
			time.Sleep(time.Minute)
			synctest.Wait()
			if over := s.Over.Err() != nil; over != (claim.Login != "") {
				t.Errorf("%+v: session ended after a minute = %v", claim, over)
			}
			s.Close()
		}
		for _, claim := range []tlsconf.Credentials{{Login: "ey.shop.x"}, {Names: []string{"shop"}}, {Login: "ey..x"}, {Login: "ey.admin.x"}, {}} {
			if _, err := g.Login(claim); status.CodeOf(err) != status.LoginNeeded {
				t.Errorf("%+v: %v", claim, err)
			}
		}
	})
}

func TestTokenLastUseIsRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := func() (*Guard, *Guard) { s := newShared(); return open(t, s), open(t, s) }()
		created(t, here, "shop", 0, "read:orders")
		second := created(t, here, "shop", 0)
		synctest.Wait()
		for range 3 { // only the first login of each day is recorded
			for range 1000 {
				login(t, there, second)
			}
			time.Sleep(25 * time.Hour)
		}
		tokens := ask(t, here, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_LIST}).Identities[0].Tokens
		if ago := time.Since(time.UnixMicro(tokens[1].UsedUs)); tokens[0].UsedUs != 0 || ago > 26*time.Hour {
			t.Errorf("unused: %v, used %v ago", tokens[0], ago)
		}
	})
}

// An entry that a later version wrote and this one cannot decode is neither overwritten nor treated as absent.
func TestUnreadableEntryIsPreserved(t *testing.T) {
	for name, ask := range map[string]*quirev1.AccessRequest{
		authorityEntry:         {Action: quirev1.AccessRequest_ACTION_CREATE, Name: "x", Allow: []string{"read:orders"}},
		identityPrefix + "ann": {Action: quirev1.AccessRequest_ACTION_CREATE, Name: "ann", Allow: []string{"read:orders"}},
	} {
		s := newShared()
		if err := s.PutAccess(t.Context(), catalog.Access{Name: name, Value: []byte(`{"v":99}`)}, ident.Incarnation{}); err != nil {
			t.Fatal(err)
		}
		g := open(t, s)
		if _, err := g.HandleAccess(t.Context(), nil, ask); status.CodeOf(err) != status.DataNewer {
			t.Errorf("overwriting %s = %v, want data_newer", name, err)
		}
		if made, _ := g.Bootstrap(t.Context(), func(string, string) error { return nil }); made {
			t.Errorf("Bootstrap created an administrator although %s exists", name)
		}
	}
}

// A range's hot key is record data, so a client with only write permission must not see it.
func TestOnlyReadersSeeKeys(t *testing.T) {
	g := open(t, newShared())
	for right, sees := range map[string]bool{"read": true, "write": false, "manage": false} {
		s := login(t, g, created(t, g, right, 0, right+":orders"))
		d := topics.TopicDescription{Ranges: []topics.RangeDescription{{Load: topics.Load{Rate: 7, HotKey: []byte("bob")}}}}
		d.Name = "orders"
		s.RedactHotKeys(d.Name, &d)
		if got := d.Ranges[0].HotKey != nil; got != sees || d.Ranges[0].Rate != 7 {
			t.Errorf("client with permission %s got load %+v", right, d.Ranges[0].Load)
		}
	}
}
