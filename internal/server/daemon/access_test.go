//go:build ci

package daemon

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// secured starts a broker that requires authentication, and returns it with its first administrator's client.
func secured(t *testing.T) (r *running, admin *client.Client) {
	t.Helper()
	var first string
	cfg := config(faultfs.New(faultfs.Config{}))
	cfg.Secure, cfg.FirstAdmin = true, func(url string) (func(), error) { first = url; return func() {}, nil }
	r = run(t, cfg)
	return r, dial(t, first)
}

func dial(t *testing.T, url string) *client.Client {
	t.Helper()
	c, err := client.Dial(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func grant(t *testing.T, admin *client.Client, name string, allow ...string) (url string) {
	t.Helper()
	g, err := admin.Admin().Grant(t.Context(), client.Access{Name: name, Allow: allow}, 0)
	if err != nil || !g.AuthRequired {
		t.Fatal(err, g.AuthRequired)
	}
	return g.URL
}

func create(t *testing.T, c *client.Client, name, typ string) {
	t.Helper()
	if _, err := c.Admin().CreateTopic(t.Context(), name, client.TopicConfig{Type: typ}); err != nil {
		t.Fatal(err)
	}
}

// requests returns all client operations on a topic, grouped by the right that they require.
func requests() map[string]map[string]func(context.Context, *client.Client, string) error {
	type ask = func(context.Context, *client.Client, string) error
	return map[string]map[string]ask{
		"write": {
			"produce": func(ctx context.Context, c *client.Client, topic string) error {
				_, err := c.Produce(ctx, topic, record.Record{Value: []byte("x")})
				return err
			},
			"put": func(ctx context.Context, c *client.Client, topic string) error {
				_, err := c.Cache(topic).Put(ctx, []byte("k"), []byte("v"))
				return err
			},
		},
		"read": {
			"fetch": func(ctx context.Context, c *client.Client, topic string) error {
				_, err := c.Fetch(ctx, topic, client.FromStart())
				return err
			},
			"subscribe": func(ctx context.Context, c *client.Client, topic string) error {
				s, err := c.Subscribe(ctx, topic, client.FromStart())
				if err != nil {
					return err
				}
				defer s.Close()
				for _, err := range s.All() {
					return err
				}
				return nil
			},
			"get": func(ctx context.Context, c *client.Client, topic string) error {
				_, _, err := c.Cache(topic).Get(ctx, []byte("k"))
				return err
			},
			"groups": func(ctx context.Context, c *client.Client, topic string) error {
				for _, err := range c.Admin().Groups(ctx, topic) {
					return err
				}
				return nil
			},
		},
		"share": {
			"claim": func(ctx context.Context, c *client.Client, topic string) error {
				_, err := c.Queue(topic, "q").Claim(ctx, 1)
				return err
			},
		},
		"manage": {
			"split": func(ctx context.Context, c *client.Client, topic string) error {
				return c.Admin().SplitTopic(ctx, topic, nil)
			},
			"merge": func(ctx context.Context, c *client.Client, topic string) error {
				return c.Admin().MergeTopic(ctx, topic)
			},
			"delete group": func(ctx context.Context, c *client.Client, topic string) error {
				return c.Group(topic, "g").Delete(ctx)
			},
		},
	}
}

// Every request requires its right. A client with no right on a topic gets the same response as for a missing
// topic.
func TestEveryRequestRequiresPermission(t *testing.T) {
	_, admin := secured(t)
	create(t, admin, "mine", "cache")
	create(t, admin, "theirs", "cache")
	if _, err := admin.Cache("mine").Put(t.Context(), []byte("k"), []byte("v")); err != nil { // gives subscribers a record to receive
		t.Fatal(err)
	}
	for right, asks := range requests() {
		with := dial(t, grant(t, admin, "with-"+right, right+":mine"))
		other := map[string]string{"write": "read", "read": "write", "share": "read", "manage": "share"}[right]
		without := dial(t, grant(t, admin, "without-"+right, other+":mine"))
		for name, ask := range asks {
			if err := ask(t.Context(), with, "mine"); status.CodeOf(err) == status.NotPermitted || status.CodeOf(err) == status.TopicNotFound {
				t.Errorf("%s with permission %s: %v", name, right, err)
			}
			if err := ask(t.Context(), without, "mine"); status.CodeOf(err) != status.NotPermitted {
				t.Errorf("%s without permission %s = %v, want not_permitted", name, right, err)
			}
			there, gone := ask(t.Context(), with, "theirs"), ask(t.Context(), with, "nothing")
			if status.CodeOf(there) != status.TopicNotFound || strings.ReplaceAll(there.Error(), "theirs", "nothing") != gone.Error() {
				t.Errorf("%s distinguishes a forbidden topic (%v) from a missing one (%v)", name, there, gone)
			}
			// The full name refers to the same topic.
			if err := ask(t.Context(), with, "default/default/theirs"); status.CodeOf(err) != status.TopicNotFound {
				t.Errorf("%s by full name = %v, want topic_not_found", name, err)
			}
		}
	}
	c := dial(t, grant(t, admin, "lister", "read:m*"))
	for topic, err := range c.Admin().Topics(t.Context()) {
		if err != nil || topic.Name != "mine" {
			t.Errorf("the list has %q, %v", topic.Name, err)
		}
	}
	if _, err := c.Admin().CreateTopic(t.Context(), "theirs", client.TopicConfig{}); status.CodeOf(err) != status.NotPermitted {
		t.Errorf("CreateTopic without permission = %v, want not_permitted", err)
	}
	if _, err := c.Admin().ClusterStatus(t.Context()); status.CodeOf(err) != status.NotPermitted {
		t.Errorf("ClusterStatus = %v, want not_permitted", err)
	}
	if err := c.Admin().RemoveNode(t.Context(), "n"); status.CodeOf(err) != status.NotPermitted {
		t.Errorf("removing a node: %v", err)
	}
}

func TestRevokedClientIsDisconnectedPromptly(t *testing.T) {
	_, admin := secured(t)
	create(t, admin, "orders", "log")
	c := dial(t, grant(t, admin, "shop", "read:orders"))
	sub, err := c.Subscribe(t.Context(), "orders", client.FromStart())
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	if _, err := admin.Produce(t.Context(), "orders", record.Record{Value: []byte("1")}); err != nil {
		t.Fatal(err)
	}
	var revoked time.Time
	for rec, err := range sub.All() {
		if err == nil && revoked.IsZero() {
			revoked = time.Now()
			if err := admin.Admin().Revoke(t.Context(), client.Access{Name: "shop"}, ""); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if status.CodeOf(err) != status.LoginNeeded {
			t.Fatalf("after the revocation: %v, %v", rec, err)
		}
	}
	// The limit allows for a loaded machine. An idle one takes milliseconds.
	if took := time.Since(revoked); took > testTimeout {
		t.Errorf("revocation took %v", took)
	}
}

func TestHTTPRequiresTLSAndLogin(t *testing.T) {
	r, admin := secured(t)
	create(t, admin, "orders", "log")
	create(t, admin, "secret", "log")
	authority, err := admin.Admin().Authority(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	browser := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	get := func(addr, path, login string) (int, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, addr+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if login != "" {
			req.Header.Set("Authorization", login)
		}
		resp, err := browser.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(b)
	}
	loginOf := func(text string) string {
		u, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		return u.User.Username()
	}
	shop := loginOf(grant(t, admin, "shop", "read:orders"))
	watcherGrant, err := admin.Admin().Grant(t.Context(), client.Access{Name: "prometheus", Roles: []string{"monitor"}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	monitor := loginOf(watcherGrant.URL)
	secure, plain := "https://"+r.http, "http://"+r.http
	for _, tt := range []struct {
		addr, path, login string
		want              int
	}{
		{secure, "/healthz", "", 200},
		{plain, "/healthz", "", 200},
		{secure, "/readyz", "", 200},
		{secure, "/v1/topics", "", 401},
		{secure, "/v1/topics", "Bearer shop.quire_nonsense", 401},
		{secure, "/v1/openapi.json", "", 401},
		{secure, "/v1/topics/orders/records", "Bearer " + shop, 200},
		{secure, "/v1/topics/secret/records", "Bearer " + shop, 404},
		{secure, "/v1/topics/nothing/records", "Bearer " + shop, 404},
		{secure, "/v1/events?topic=secret", "Bearer " + shop, 404},
		{secure, "/v1/cluster", "Bearer " + shop, 403},
		{secure, "/v1/cluster", "Bearer " + monitor, 200},
		{secure, "/metrics", "", 401},
		{secure, "/metrics", "Bearer " + shop, 403},
		{secure, "/metrics", "Bearer " + monitor, 200},
		{secure, "/debug/pprof/cmdline", "Bearer " + monitor, 403},
		{plain, "/v1/topics", "Bearer " + shop, 400},
		{plain, "/metrics", "Bearer " + monitor, 400},
	} {
		if got, body := get(tt.addr, tt.path, tt.login); got != tt.want || strings.Contains(body, "quire_"+shop) {
			t.Errorf("%s%s: %d, want %d: %.300s", tt.addr, tt.path, got, tt.want, body)
		}
	}
	name, token, _ := strings.Cut(shop, ".")
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, secure+"/v1/topics", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth(name, token) // curl -u
	if status, body := get(secure, "/v1/topics", req.Header.Get("Authorization")); status != 200 || !strings.Contains(body, `"orders"`) || strings.Contains(body, `"secret"`) {
		t.Errorf("the list of topics: %d %s", status, body)
	}
}

// The nodes of a cluster share one certificate authority, one first administrator and the same permissions, and
// use TLS between them.
func TestClusterNodesShareAccessConfiguration(t *testing.T) {
	t.Parallel()
	port, err := devcluster.FreePort(1)
	if err != nil {
		t.Fatal(err)
	}
	firsts := make(chan string, 100)
	nodes := make([]*running, 3)
	for i := range nodes {
		cfg := config(faultfs.New(faultfs.Config{}))
		cfg.Secure = true
		cfg.FirstAdmin = func(url string) (func(), error) { return func() { firsts <- url }, nil }
		cfg.Cluster = &ClusterConfig{Name: fmt.Sprint("n", i+1), Peer: fmt.Sprint("127.0.0.1:", port+i), Secret: []byte("a secret of the tests")}
		if i > 0 {
			cfg.Cluster.Join = []string{fmt.Sprint("127.0.0.1:", port)}
		}
		nodes[i] = run(t, cfg)
	}
	if len(firsts) != 1 {
		t.Fatalf("%d nodes created an administrator, want 1", len(firsts))
	}
	admin := dial(t, <-firsts)
	create(t, admin, "orders", "log")
	shop := grant(t, admin, "shop", "read,write:orders")
	var clients []*client.Client
	for i, n := range nodes {
		_, rest, _ := strings.Cut(shop, "?")
		login, _, _ := strings.Cut(shop, "@")
		var c *client.Client
		eventually(t, func() bool { // the other nodes learn of the identity shortly afterwards
			c, err = client.Dial(t.Context(), login+"@"+n.native+"?"+rest)
			return status.CodeOf(err) != status.LoginNeeded
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Produce(t.Context(), "orders", record.Record{Value: []byte("x")}); err != nil {
			t.Errorf("node %d: %v", i+1, err)
		}
		if _, err := c.Admin().ClusterStatus(t.Context()); status.CodeOf(err) != status.NotPermitted {
			t.Errorf("node %d: %v", i+1, err)
		}
		clients = append(clients, c)
	}
	// Each node counts the storage that was written through other nodes.
	_, err = admin.Admin().SetIdentityQuota(t.Context(), "shop", client.Quota{"storage": 900_000})
	must(t, err)
	_, err = admin.Produce(t.Context(), "orders", record.Record{Value: make([]byte, 900_000)})
	must(t, err)
	for _, c := range clients {
		eventually(t, func() bool {
			_, err := c.Produce(t.Context(), "orders", record.Record{})
			return status.CodeOf(err) == status.Quota
		})
	}
}

func eventually(t *testing.T, f func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for late := time.After(testTimeout); !f(); {
		select {
		case <-tick.C:
		case <-late:
			t.Fatal("timed out waiting for the condition")
		}
	}
}

// Only an identity marked as external can log in with a certificate.
// clientCertificate returns a certificate for the names, and the path of its certificate authority, which is the certificate itself.
func clientCertificate(t *testing.T, names ...string) (*tls.Certificate, string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), DNSNames: names,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, ca
}

func TestClientLogsInWithCertificate(t *testing.T) {
	certificate, ca := clientCertificate(t, "127.0.0.1", "shop")
	var first string
	cfg := config(faultfs.New(faultfs.Config{}))
	cfg.Secure, cfg.FirstAdmin = true, func(url string) (func(), error) { first = url; return func() {}, nil }
	cfg.Certificates.ClientCA = ca
	run(t, cfg)
	admin := dial(t, first)
	create(t, admin, "orders", "log")
	_, err := admin.Admin().Grant(t.Context(), client.Access{Name: "shop", Allow: []string{"read:orders"}, External: true}, 0)
	if err != nil {
		t.Fatal(err)
	}
	grant(t, admin, "127.0.0.1", "write:orders") // a token identity, for which certificates are not accepted
	_, addr, _ := strings.Cut(first, "@")
	c, err := client.Dial(t.Context(), "quire://"+addr, client.WithCertificate(func() (*tls.Certificate, error) {
		return certificate, nil
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Fetch(t.Context(), "orders", client.FromStart()); err != nil {
		t.Error(err)
	}
	if _, err := c.Produce(t.Context(), "orders", record.Record{Value: []byte("x")}); status.CodeOf(err) != status.NotPermitted {
		t.Errorf("Produce with another identity's certificate = %v, want not_permitted", err)
	}
}

// Behind NAT, a client dials an address that the broker cannot learn from the socket or from TLS.
func TestCertificateIncludesAdvertisedAddress(t *testing.T) {
	cfg := config(faultfs.New(faultfs.Config{}))
	cfg.Secure, cfg.Advertise = true, "127.0.0.77:31460"
	cfg.FirstAdmin = func(string) (func(), error) { return func() {}, nil }
	c, err := tls.Dial("tcp", run(t, cfg).http, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.ConnectionState().PeerCertificates[0].VerifyHostname("127.0.0.77"); err != nil {
		t.Error(err)
	}
}
