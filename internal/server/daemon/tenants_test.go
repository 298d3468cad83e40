//go:build ci

package daemon

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// user is an identity with a client for each protocol.
type user struct {
	*client.Client
	t     *testing.T
	at    *running
	trust *tls.Config
	login string
	resp  net.Conn
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// administrator starts a broker with all servers and returns its administrator.
func administrator(t *testing.T) *user {
	t.Helper()
	return administratorOn(t, faultfs.New(faultfs.Config{}))
}

func administratorOn(t *testing.T, disk *faultfs.FS) *user {
	t.Helper()
	var first string
	cfg := config(disk)
	cfg.Node.Store.MinFreeBytes = 4 << 20
	cfg.Secure, cfg.FirstAdmin = true, func(url string) (func(), error) { first = url; return func() {}, nil }
	cfg.Redis, cfg.Audit = "127.0.0.1:0", filepath.Join(t.TempDir(), "audit.jsonl")
	r := run(t, cfg)
	return newUser(t, r, first)
}

func newUser(t *testing.T, r *running, url string) *user {
	t.Helper()
	u := &user{Client: dial(t, url), t: t, at: r, trust: &tls.Config{RootCAs: x509.NewCertPool()}}
	u.login, _, _ = strings.Cut(strings.TrimPrefix(url, "quire://"), "@")
	authority, err := u.Admin().Authority(t.Context())
	must(t, err)
	u.trust.RootCAs.AppendCertsFromPEM(authority)
	return u
}

// tenant creates a tenant and an identity of the same name that has all rights in it.
func (u *user) tenant(name string, q client.Quota) *user {
	u.t.Helper()
	_, err := u.Admin().CreateTenant(u.t.Context(), name, q)
	must(u.t, err)
	grant, err := u.Admin().Grant(u.t.Context(), client.Access{Name: name, Tenant: name, Allow: []string{"write,share,manage:*"}}, 0)
	must(u.t, err)
	return newUser(u.t, u.at, grant.URL)
}

func (u *user) http(want int, method, path, body string) (string, http.Header) {
	u.t.Helper()
	req, err := http.NewRequestWithContext(u.t.Context(), method, "https://"+u.at.http+path, strings.NewReader(body))
	must(u.t, err)
	req.Header.Set("Authorization", "Bearer "+u.login)
	resp, err := (&http.Transport{TLSClientConfig: u.trust, DisableKeepAlives: true}).RoundTrip(req)
	must(u.t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != want {
		u.t.Errorf("%s %s: %d, want %d: %.300s %v", method, path, resp.StatusCode, want, b, err)
	}
	return string(b), resp.Header
}

// redis sends a command and checks that the reply, with its lines joined by spaces, starts with want.
func (u *user) redis(command, want string) {
	u.t.Helper()
	if u.resp == nil {
		var err error
		u.resp, err = tls.Dial("tcp", u.at.redis, u.trust)
		must(u.t, err)
		u.t.Cleanup(func() { _ = u.resp.Close() })
		u.redis("HELLO 3 AUTH default "+u.login, "%7")
	}
	var got string
	eventually(u.t, func() bool {
		must(u.t, u.resp.SetDeadline(time.Now().Add(testTimeout)))
		fmt.Fprintf(u.resp, "%s\r\nPING\r\n", command)
		got = ""
		for in := bufio.NewScanner(u.resp); in.Scan() && in.Text() != "+PONG"; {
			got += in.Text() + " "
		}
		return !strings.HasPrefix(got, "-LOADING")
	})
	if !strings.HasPrefix(got, want) {
		u.t.Errorf("%.40s: %.200q, want %q", command, got, want)
	}
}

func (u *user) produce(topic string, size int) error {
	_, err := u.Produce(u.t.Context(), topic, record.Record{Value: make([]byte, size)})
	return err
}

func TestTenantsAreIsolated(t *testing.T) {
	admin := administrator(t)
	acme, other := admin.tenant("acme", nil), admin.tenant("other", nil)
	for _, u := range []*user{admin, other} {
		create(t, u.Client, "secret", "log")
		must(t, u.produce("secret", 1))
	}
	create(t, acme.Client, "orders", "log")
	must(t, acme.produce("orders", 1))
	for _, asks := range requests() {
		for name, ask := range asks {
			if err := ask(t.Context(), acme.Client, "orders"); status.CodeOf(err) == status.TopicNotFound {
				t.Errorf("%s of its own topic: %v", name, err)
			}
			for _, scope := range []string{"", "default/default/", "other/default/"} {
				there, gone := ask(t.Context(), acme.Client, scope+"secret"), ask(t.Context(), acme.Client, scope+"nothing")
				if status.CodeOf(there) != status.TopicNotFound || strings.ReplaceAll(there.Error(), "secret", "nothing") != gone.Error() {
					t.Fatalf("%s distinguishes %ssecret (%v) from a missing topic (%v)", name, scope, there, gone)
				}
			}
		}
	}
	if list, _ := acme.http(200, "GET", "/v1/topics", ""); strings.Contains(list, "secret") || !strings.Contains(list, `"acme/default/orders"`) {
		t.Errorf("the topics are %s", list)
	}
	acme.http(200, "GET", "/v1/tenants/acme/namespaces/default/topics/orders", "")
	acme.http(404, "GET", "/v1/tenants/default/namespaces/default/topics/orders", "")
	acme.http(404, "GET", "/v1/events?topic=other/default/secret", "")
	acme.http(403, "GET", "/metrics", "")
	_, header := other.http(200, "GET", "/v1/topics/secret/records", "")
	if said, _ := acme.http(400, "GET", "/v1/topics/orders/records?from="+header.Get("Quire-Cursor"), ""); strings.Contains(said, "secret") || !strings.Contains(said, "cursor_invalid") {
		t.Errorf("a cursor of another tenant: %s", said)
	}
	other.http(201, "PUT", "/v1/stream/chat", "theirs")
	acme.http(404, "GET", "/v1/stream/chat", "")
	acme.http(201, "PUT", "/v1/stream/chat", "ours")
	if data, _ := acme.http(200, "GET", "/v1/stream/chat", ""); data != "ours" {
		t.Errorf("the stream has %q", data)
	}
}

func TestRedisKeyspaceIsPerTenant(t *testing.T) {
	admin := administrator(t)
	acme, other := admin.tenant("acme", nil), admin.tenant("other", nil)
	for _, u := range []*user{admin, other} {
		u.redis("SET k theirs", "+OK")
		u.redis("XADD s 1-1 f v", "$3 1-1")
		u.redis("SUBSCRIBE news", ">3")
	}
	acme.redis("KEYS *", "*0")
	acme.redis("XLEN s", ":0")
	acme.redis("INCR k", ":1")
	acme.redis("XADD k * f v", "-WRONGTYPE")
	acme.redis("PUBSUB CHANNELS", "*0")
	acme.redis("PUBLISH news x", ":0")
	acme.redis("FLUSHALL", "+OK")
	other.redis("AUTH "+other.login, "+OK") // as a client would after renewing its token
	other.redis("PUBSUB CHANNELS", "*1")
	other.redis("GET k", "$6 theirs")

	// A new tenant with the same name inherits nothing, not even in-memory state.
	must(t, admin.Admin().Revoke(t.Context(), client.Access{Name: "other"}, ""))
	for _, topic := range []string{"redis", "redis.streams", "redis.messages"} {
		must(t, admin.Admin().DeleteTopic(t.Context(), "other/default/"+topic))
	}
	must(t, admin.Admin().DeleteTenant(t.Context(), "other"))
	admin.tenant("other", nil).redis("XLEN s", ":0")
}

func TestFullTenantCanStillReadAndDelete(t *testing.T) {
	t.Parallel()
	admin := administrator(t)
	acme, other := admin.tenant("acme", client.Quota{"storage": 100_000}), admin.tenant("other", nil)
	create(t, acme.Client, "big", "log")
	create(t, acme.Client, "small", "log")
	acme.redis("MSET a 1 b 2 c 3", "+OK")
	must(t, admin.produce("acme/default/big", 200_000))
	eventually(t, func() bool { return status.CodeOf(acme.produce("small", 1)) == status.Quota })
	acme.http(507, "POST", "/v1/topics/small/records", "x")
	acme.redis("SET a 2", "-OOM tenant acme has reached its quota storage=100000")
	other.redis("SET a 2", "+OK")

	_, err := acme.Queue("big", "q").Claim(t.Context(), 1)
	must(t, err)
	acme.redis("DEL a", ":1")
	acme.http(204, "DELETE", "/v1/topics/redis/keys/b", "")
	must(t, acme.Cache("redis").Delete(t.Context(), []byte("c")))
	must(t, acme.Admin().DeleteTopic(t.Context(), "big"))
	eventually(t, func() bool { return acme.produce("small", 1) == nil })
}

func TestTenantWithoutQuotaCanFillDisk(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	disk.SetCapacity(48 << 20)
	admin := administratorOn(t, disk)
	acme := admin.tenant("acme", nil)
	create(t, acme.Client, "big", "log")
	create(t, admin.Client, "orders", "log")
	must(t, acme.produce("big", 1<<20))
	_, err := acme.Queue("big", "q").Claim(t.Context(), 1)
	must(t, err)
	eventually(t, func() bool { return status.CodeOf(acme.produce("big", 1<<20)) == status.DiskFull })
	if d, err := acme.Queue("big", "q").Why(t.Context()); err != nil || d.Cause != "disk_full" {
		t.Errorf("a tenant's diagnosis of its queue: %+v, %v", d, err)
	}
	_, err = admin.Admin().SetTenantQuota(t.Context(), "acme", client.Quota{"storage": 1 << 20})
	must(t, err)
	acme.http(200, "GET", "/v1/topics/big/records?max=1", "")
	acme.http(204, "DELETE", "/v1/topics/big?confirm=big", "")
	eventually(t, func() bool { return admin.produce("orders", 1<<20) == nil })
}

func TestEveryServerReturnsRetryAfter(t *testing.T) {
	admin := administrator(t)
	value := strings.Repeat("x", 10_000) // worth hours of quota
	for name, use := range map[string]func(*user){
		"native": func(u *user) {
			_, err := u.Cache("redis").Put(t.Context(), []byte("k"), []byte(value))
			must(t, err)
			_, _, err = u.Cache("redis").Get(t.Context(), []byte("k"))
			must(t, err)
		},
		"http": func(u *user) {
			u.http(200, "PUT", "/v1/topics/redis/keys/k", value)
			u.http(200, "GET", "/v1/topics/redis/keys/k", "")
		},
		"redis": func(u *user) {
			u.redis("SET k "+value, "+OK")
			u.redis("GET k", "$10000")
		},
	} {
		u := admin.tenant(name, client.Quota{"write-bytes": 1, "read-bytes": 1})
		create(t, u.Client, "redis", "cache")
		use(u)
		_, read := u.Fetch(t.Context(), "redis", client.FromStart())
		for _, err := range []error{read, u.produce("redis", 1)} {
			if status.CodeOf(err) != status.Quota || status.RetryAfterOf(err) < time.Hour {
				t.Errorf("%s: %v", name, err)
			}
		}
		for _, method := range []string{"GET", "PUT"} {
			if _, h := u.http(429, method, "/v1/topics/redis/keys/k", ""); len(h.Get("Retry-After")) < 4 {
				t.Errorf("%s: Retry-After is %q", name, h.Get("Retry-After"))
			}
		}
		u.redis("GET k", "-TRYAGAIN")
		u.redis("SET k v", "-TRYAGAIN")
	}
}

func TestProducerWaitsForQuotaAndResumes(t *testing.T) {
	t.Parallel()
	acme := administrator(t).tenant("acme", client.Quota{"write-bytes": 10_000})
	create(t, acme.Client, "orders", "log")
	began := time.Now()
	must(t, acme.produce("orders", 25_000))
	p := acme.NewProducer("orders")
	must(t, p.Send(t.Context(), record.Record{Value: []byte("x")}, nil))
	must(t, p.Close(t.Context()))
	if took := time.Since(began); took < 1400*time.Millisecond {
		t.Errorf("took %v, want at least 1.4s", took)
	}
}

func TestSubscriptionIsThrottled(t *testing.T) {
	t.Parallel()
	acme := administrator(t).tenant("acme", client.Quota{"read-bytes": 10_000})
	create(t, acme.Client, "orders", "log")
	must(t, acme.produce("orders", 25_000))
	began := time.Now()
	sub, err := acme.Subscribe(t.Context(), "orders", client.FromStart())
	must(t, err)
	defer sub.Close()
	for rec, err := range sub.All() {
		if must(t, err); len(rec.Value) == 1 {
			break
		}
		must(t, acme.produce("orders", 1))
	}
	if took := time.Since(began); took < 1400*time.Millisecond {
		t.Errorf("took %v, want at least 1.4s", took)
	}
}

func TestOnlyAdministratorsReadAuditTopic(t *testing.T) {
	admin := administrator(t)
	shop := newUser(t, admin.at, grant(t, admin.Client, "shop", "read:*", "read:_quire.audit"))
	shop.http(400, "GET", "/v1/topics/_quire.audit/records", "")
	if err := admin.produce("_quire.audit", 1); err == nil || admin.Admin().DeleteTopic(t.Context(), "_quire.audit") == nil {
		t.Error("administrator was able to modify the audit topic")
	}
	// Passing the token instead of its ID revokes it without leaking it.
	_, token, _ := strings.Cut(shop.login, ".")
	must(t, admin.Admin().Revoke(t.Context(), client.Access{Name: "shop"}, token))
	var log string
	eventually(t, func() bool {
		log, _ = admin.http(200, "GET", "/v1/topics/_quire.audit/records", "")
		return strings.Contains(log, "revoke access")
	})
	if strings.Contains(log, token) {
		t.Errorf("the log has a token: %s", log)
	}
}
