package redis_test

import (
	"bufio"
	"crypto/tls"
	"net/url"
	"strings"
	"testing"
	"time"

	quire "github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// On a secure broker, Redis clients must use TLS and authenticate, and are limited to their permissions.
func TestRedisClientsLogIn(t *testing.T) {
	var first string
	ready, ended := make(chan string, 1), make(chan error, 1)
	cfg := daemon.Config{
		Node:   node.Config{Dir: "data", FS: faultfs.New(faultfs.Config{}), Store: storage.Config{JournalFileBytes: 1 << 20}},
		Listen: "127.0.0.1:0", Redis: "127.0.0.1:0", Secure: true,
		FirstAdmin: func(url string) (func(), error) { first = url; return func() {}, nil },
		Ready:      func(at daemon.Addresses) { ready <- at.Redis.String() },
	}
	go func() { ended <- daemon.Run(t.Context(), cfg) }()
	t.Cleanup(func() { <-ended })
	addr := <-ready
	admin, err := quire.Dial(t.Context(), first)
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	// token creates an identity and returns its NAME.TOKEN.
	token := func(name string, allow ...string) string {
		t.Helper()
		textGrant, err := admin.Admin().Grant(t.Context(), quire.Access{Name: name, Allow: allow}, 0)
		if err != nil {
			t.Fatal(err)
		}
		u, err := url.Parse(textGrant.URL)
		if err != nil {
			t.Fatal(err)
		}
		return u.User.Username()
	}
	_, pin, _ := strings.Cut(first, "pin=")
	connect := func() *client {
		t.Helper()
		nc, err := tls.Dial("tcp", addr, tlsconf.Trust(pin, time.Now))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = nc.Close() })
		return &client{t, nc, bufio.NewReader(nc)}
	}
	shop, reader := token("shop", "read,write:redis"), token("reader", "read:redis*")
	_, password, _ := strings.Cut(shop, ".")

	plain := dial(t, addr)
	if got := plain.do("get", "k"); !strings.Contains(got, "rediss://") {
		t.Errorf("without TLS: %s", got)
	}
	c := connect()
	for _, tt := range []struct {
		want string
		args []string
	}{
		{"NOAUTH", []string{"get", "k"}},
		{"NOAUTH", []string{"publish", "c", "m"}},
		{"NOAUTH", []string{"info"}},
		{"NOAUTH", []string{"hello", "3"}},
		{"WRONGPASS", []string{"auth", "shop", "nonsense"}},
		{"WRONGPASS", []string{"auth", "default", ""}},
		{"OK", []string{"auth", "shop", password}},
	} {
		if got := c.do(tt.args...); !strings.Contains(got, tt.want) {
			t.Errorf("%q: %s, want %s", tt.args, got, tt.want)
		}
	}
	eventually(t, "the topics are there", func() bool { return c.do("set", "k", "1") == "OK" })
	for want, args := range map[string][]string{
		`"1"`: {"get", "k"}, "NOPERM": {"xadd", "s", "*", "a", "b"}, "NOPERM ": {"publish", "c", "m"}, "NOPERM  ": {"keys", "*"},
		"NOPERM   ": {"pubsub", "channels"}, "NOPERM    ": {"del", "k"},
	} {
		if got := c.do(args...); !strings.Contains(got, strings.TrimSpace(want)) {
			t.Errorf("%q: %s, want %s", args, got, want)
		}
	}
	other := connect()
	if got := other.do("auth", reader); got != "OK" { // a client that supports only a password, without a user name
		t.Fatal(got)
	}
	if got := other.do("get", "k"); got != `"1"` {
		t.Error(got)
	}
	if got := other.do("set", "k", "2"); !strings.Contains(got, "NOPERM") {
		t.Error(got)
	}
	if got := other.do("reset"); got != "RESET" {
		t.Error(got)
	}
	if got := other.do("get", "k"); !strings.Contains(got, "NOAUTH") {
		t.Errorf("after a reset: %s", got)
	}
	if err := admin.Admin().Revoke(t.Context(), quire.Access{Name: "shop"}, ""); err != nil {
		t.Fatal(err)
	}
	if text, err := readReply(c.in); err == nil {
		t.Errorf("whoever was revoked hears %s", text)
	}
}
