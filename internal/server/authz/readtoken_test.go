package authz

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/auth/readtoken"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// twoNodes returns the guards of two nodes of a cluster that has a certificate authority.
func twoNodes(t *testing.T) (catalog *shared, here, there *Guard) {
	t.Helper()
	catalog = newShared()
	here, there = open(t, catalog), open(t, catalog)
	if _, err := here.Bootstrap(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return catalog, here, there
}

func newReadToken(t *testing.T, s *Session, topics ...string) string {
	t.Helper()
	token, _, err := s.NewReadToken(readtoken.Scope{Topics: topics}, readtoken.DefaultTTL)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// reader logs in with a read token, and returns nil if that is rejected.
func reader(t *testing.T, g *Guard, token string) *Session {
	t.Helper()
	synctest.Wait()
	s, err := g.Login(tlsconf.Credentials{ReadToken: token})
	if status.CodeOf(err) == status.LoginNeeded {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func TestReadTokenOnlyReadsItsTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, here, there := twoNodes(t)
		admin := login(t, here, ask(t, here, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE, Name: "root", Roles: []string{"admin"}}).Login)
		token := newReadToken(t, admin, "orders")
		page := reader(t, there, token)
		who := page.Principal()
		if !who.Allows(acl.Read, "orders") || who.Admin || who.CanSee("other") ||
			who.Allows(acl.Write, "orders") || who.Allows(acl.Share, "orders") || who.Allows(acl.Manage, "orders") {
			t.Errorf("permissions: %+v", who)
		}
		if _, err := there.Login(tlsconf.Credentials{Login: token}); err == nil {
			t.Error("a read token works as an ordinary login")
		}
		if _, _, other := twoNodes(t); reader(t, other, token) != nil {
			t.Error("another cluster accepts the token")
		}

		shop := login(t, here, created(t, here, "shop", 0, "write:orders"))
		for _, tt := range []struct {
			by    *Session
			topic string
			want  status.Code
		}{
			{page, "orders", status.NotPermitted},
			{shop, "orders", status.NotPermitted},
			{shop, "other", status.TopicNotFound},
			{admin, "*", status.InvalidName},
			{admin, acl.AuditTopic, status.InvalidName},
			{admin, "acme/default/orders", status.InvalidArgument},
		} {
			if _, _, err := tt.by.NewReadToken(readtoken.Scope{Topics: []string{tt.topic}}, time.Minute); status.CodeOf(err) != tt.want {
				t.Errorf("%s for %s: %v, want %s", tt.by.name, tt.topic, err, tt.want)
			}
		}
	})
}

func TestReadTokenEndsWithItsParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, here, there := twoNodes(t)
		ended := func(s *Session, token string) bool { return reader(t, there, token) == nil && s.Over.Err() != nil }
		first, second := login(t, here, created(t, here, "shop", 0, "read:orders", "read:news")), login(t, here, created(t, here, "shop", 0))
		brief := login(t, here, created(t, here, "brief", time.Minute, "read:orders"))
		a, b, c := newReadToken(t, first, "orders"), newReadToken(t, second, "orders", "news"), newReadToken(t, brief, "orders")
		pageA, pageB, pageC := reader(t, there, a), reader(t, there, b), reader(t, there, c)

		ask(t, here, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_REVOKE, Name: "shop", Token: first.token.ID()})
		if !ended(pageA, a) || pageB.Over.Err() != nil {
			t.Error("revoking a token must end its read tokens and no others")
		}
		time.Sleep(time.Minute)
		if !ended(pageC, c) {
			t.Error("a read token outlives the expiry of its parent")
		}
		created(t, here, "shop", 0, "read:news")
		narrowed := reader(t, there, b)
		if who := narrowed.Principal(); pageB.Over.Err() == nil || who.Allows(acl.Read, "orders") || !who.Allows(acl.Read, "news") {
			t.Errorf("after its identity lost a permission: %+v", who)
		}
		time.Sleep(readtoken.DefaultTTL - time.Minute)
		if !ended(narrowed, b) {
			t.Error("a read token outlives its TTL")
		}
	})
}

// fakeProvider accepts the token ey.NAME.valid for a minute.
type fakeProvider struct{}

func (fakeProvider) Verify(_ context.Context, token string) (string, time.Time, error) {
	if name, ok := strings.CutSuffix(strings.TrimPrefix(token, "ey."), ".valid"); ok {
		return name, time.Now().Add(time.Minute), nil
	}
	return "", time.Time{}, status.New(status.LoginNeeded, "wrong audience")
}

func TestReadTokenEndsWithProviderToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, here, there := twoNodes(t)
		here.provider = fakeProvider{}
		ask(t, here, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE, Name: "ann", External: true, Allow: []string{"read:orders"}})
		token := newReadToken(t, login(t, here, "ey.ann.valid"), "orders")
		if reader(t, there, token) == nil {
			t.Fatal("the token is rejected")
		}
		time.Sleep(time.Minute)
		if reader(t, there, token) != nil {
			t.Error("the token outlives the provider's token")
		}
	})
}

func TestFailedOIDCLoginsAreLoggedAtLimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		g := open(t, newShared())
		g.provider, g.loginLog = fakeProvider{}, newLoginLog(slog.New(slog.NewTextHandler(&log, nil)))
		fail := func(token string) {
			if _, err := g.Login(tlsconf.Credentials{Login: token, From: "127.0.0.1:1"}); err == nil {
				t.Fatalf("%s logs in", token)
			}
		}
		for range loginLogBurst + 5 {
			fail("ey.ann.forged")
		}
		time.Sleep(time.Second)
		fail("ey.bob.valid")
		got := log.String()
		for _, want := range []string{"wrong audience", "name=bob", "--external", "omitted=5"} {
			if !strings.Contains(got, want) {
				t.Errorf("log lacks %q:\n%s", want, got)
			}
		}
		if strings.Count(got, "\n") != loginLogBurst+1 || strings.Contains(got, "ey.") {
			t.Errorf("log has too many lines or a token:\n%s", got)
		}
	})
}
