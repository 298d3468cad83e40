package redis

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/authz"
)

// secureService returns a service that requires a login, with the name of an identity as the password. "default" may
// do everything, and so may "acme" in its own tenant, "limited" at 100,000 bytes a second and "small" with 1 MiB of
// storage. The other identities are named after their permissions.
func secureService(t *testing.T, b *testBroker) *api.Service {
	guard := authz.New(authz.Config{
		Catalog: b.node.Access, Tenants: b.node.Tenants, Clock: time.Now, Log: slog.New(slog.DiscardHandler), Certificates: tlsconf.NewCertificates(time.Now), AuthRequired: true,
	})
	t.Cleanup(guard.Close)
	const create = quirev1.AccessRequest_ACTION_CREATE
	all, logins := []string{"read,write,share,manage,script:*"}, map[string]string{}
	requests := []*quirev1.AccessRequest{
		{Action: quirev1.AccessRequest_ACTION_CREATE_TENANT, Name: "acme"},
		{Action: create, Name: "acme", Tenant: "acme", Allow: all},
		{Action: create, Name: "default", Allow: all},
		{Action: create, Name: "acme-admin", Tenant: "acme", TenantAdmin: true},
		{Action: create, Name: "admin", Roles: []string{"admin"}},
		{Action: create, Name: "strings", Allow: []string{"read,write,script:redis"}},
		{Action: create, Name: "small", Allow: all, Quota: map[string]uint64{"storage": 1 << 20}},
		{Action: create, Name: "limited", Allow: all, Quota: map[string]uint64{"read-bytes": 100_000, "write-bytes": 100_000}},
	}
	for _, name := range []string{"read", "write", "share", "manage", "read-write", "read-script"} {
		requests = append(requests, &quirev1.AccessRequest{Action: create, Name: name, Allow: []string{strings.ReplaceAll(name, "-", ",") + ":*"}})
	}
	for _, q := range requests {
		res, err := authz.Unrestricted(guard).Access(t.Context(), q)
		if err != nil {
			t.Fatal(err)
		}
		logins[q.Name] = res.Login
	}
	return api.New(api.Config{Backend: backendOf(b), Delegation: b.node.Delegation, Guard: guard, Authenticate: func(claim tlsconf.Credentials) (*authz.Session, error) {
		claim.Login = logins[claim.Login]
		return guard.Login(claim)
	}})
}

func TestGroupCommandsNeedGroupPermissions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: secureService(t, openBroker(t))})
		for command, allowed := range map[string]string{
			"xgroup create s g 0 mkstream":       "write share read-write",
			"xgroup createconsumer s g ann":      "write share read-write",
			"xreadgroup group g ann streams s >": "share read-write",
			"xclaim s g ann 0 1-1":               "share read-write",
			"xautoclaim s g ann 0 0":             "share read-write",
			"xack s g 1-1":                       "share read-write",
			"xgroup delconsumer s g ann":         "share read-write",
			"xgroup setid s g 0":                 "manage read-write",
			"xgroup destroy s g":                 "manage read-write",
			"xpending s g":                       "read share read-write",
		} {
			var got []string
			for _, who := range []string{"read", "write", "share", "manage", "read-write"} {
				if c.expect("auth "+who, "OK"); !strings.HasPrefix(c.do(command), "-NOPERM") {
					got = append(got, who)
				}
			}
			if strings.Join(got, " ") != allowed {
				t.Errorf("%s is allowed for %q, want %q", command, got, allowed)
			}
		}
	})
}

// The commands together store or read many times what the quota allows in a second, so most must wait or fail.
func TestPipelineStopsAtQuota(t *testing.T) {
	large := strings.Repeat("v", 30_000)
	for _, command := range []string{
		"setrange new%d 300000 x", "append k%d x", "expire k%d 100", "get k%d", "getset k%d x", "xrange s%d - +",
		"eval redis.call(ARGV[1],KEYS[1],1) 1 k%d append", "eval return#redis.call(ARGV[1],KEYS[1]) 1 k%d get", "rename k%d new",
		"xadd s%d * f " + large + " g " + large,
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newServer(t, Config{Service: secureService(t, openBroker(t))})
			c.expect("auth default", "OK")
			const n = 12
			var pipeline strings.Builder
			for i := range n {
				c.do(fmt.Sprintf("setrange k%d 1200000 x", i))
				for range 10 {
					c.do(fmt.Sprintf("xadd s%d * f %s", i, large))
				}
				fmt.Fprintf(&pipeline, command+"\r\n", i)
			}
			c.expect("auth limited", "OK")
			go func() { _, _ = c.nc.Write([]byte(pipeline.String())) }()
			began, succeeded := time.Now(), 0
			for range n {
				if reply := c.read(); reply[0] != '-' {
					succeeded++
				} else if !strings.HasPrefix(reply, "-TRYAGAIN") {
					t.Errorf("%.20s: %s", command, reply)
				}
			}
			if delayed := time.Since(began) > 5*time.Second; succeeded == 0 || succeeded > 4 && !delayed {
				t.Errorf("%.20s: %d of %d commands succeeded in %v", command, succeeded, n, time.Since(began))
			}
		})
	}
}
