//go:build ci

package daemon

import (
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

func TestInitialAccessAppliesOnlyToFirstStart(t *testing.T) {
	initial := func(n byte) authz.InitialAccess {
		ca, err := tlsconf.NewAuthority()
		if err != nil {
			t.Fatal(err)
		}
		return authz.InitialAccess{
			Authority: ca, Admin: acl.Credential("root", acl.NewToken([32]byte{n, 1})), Monitor: acl.Credential("scraper", acl.NewToken([32]byte{n, 2})),
		}
	}
	first, second := initial(1), initial(2)
	second.Monitor = first.Monitor
	cfg := config(faultfs.New(faultfs.Config{}))
	cfg.Secure, cfg.InitialAccess = true, first
	cfg.FirstAdmin = func(string) (func(), error) {
		t.Error("the broker generated an administrator")
		return func() {}, nil
	}
	r := run(t, cfg)
	url := func(login string) string { return tlsconf.URL(login, r.native, first.Authority.Pin()) }
	monitor := dial(t, url(first.Monitor)).Admin()
	if _, err := monitor.ClusterStatus(t.Context()); err != nil {
		t.Errorf("status as the monitor: %v", err)
	}
	if _, err := monitor.CreateTopic(t.Context(), "orders", client.TopicConfig{}); status.CodeOf(err) != status.NotPermitted {
		t.Errorf("create a topic as the monitor: got %v, want not_permitted", err)
	}
	if err := dial(t, url(first.Admin)).Admin().Revoke(t.Context(), client.Access{Name: "scraper"}, ""); err != nil {
		t.Fatal(err)
	}
	r.stop()
	if err := r.end(t); err != nil {
		t.Fatal(err)
	}

	cfg.InitialAccess = second
	r = run(t, cfg)
	create(t, dial(t, url(first.Admin)), "orders", "")
	for what, login := range map[string]string{"revoked token": first.Monitor, "later administrator": second.Admin} {
		if _, err := client.Dial(t.Context(), url(login)); status.CodeOf(err) != status.LoginNeeded {
			t.Errorf("login with the %s: got %v, want login_needed", what, err)
		}
	}
}
