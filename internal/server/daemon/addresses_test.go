//go:build ci

package daemon

import (
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/quirelog/quire/status"
)

func TestAddressesAreCheckedBeforeAnythingIsOpened(t *testing.T) {
	tests := []struct {
		listen, http     string
		insecure, secure bool
		want             status.Code
		asks             bool
	}{
		{"0.0.0.0:0", "", false, false, "", true},
		{":4600", "", false, false, "", true},
		{"", "", false, false, status.UsageError, false}, // the OS would treat it as all interfaces
		{"", "", true, false, status.UsageError, false},
		{"[::]:4600", "", false, false, "", true},
		{"192.0.2.1:4600", "", false, false, "", true},
		{"127.0.0.1:0", "0.0.0.0:4680", false, false, "", true},
		{"127.0.0.1", "", false, false, status.UsageError, false},
		{"127.0.0.1:", "", false, false, status.UsageError, false},
		{"127.0.0.1:99999", "", false, false, status.UsageError, false},
		{"127.0.0.1:notaport", "", true, false, status.UsageError, false},
		{"127.0.0.1:4600", "[::1]:4680", false, false, "", false},
		{"127.0.0.1:4600", "", false, true, "", true},
		{"127.5.5.5:4600", "localhost:4680", false, false, "", false},
		{"0.0.0.0:4600", ":4680", true, false, "", false},
	}
	for _, tt := range tests {
		cfg := Config{Listen: tt.listen, HTTP: tt.http, Insecure: tt.insecure, Secure: tt.secure}
		if got := status.CodeOf(checkAddresses(cfg)); got != tt.want {
			t.Errorf("%+v: %q", tt, got)
		}
		if got, _ := requiresAuth(&cfg); got != tt.asks {
			t.Errorf("%+v: requiresAuth = %v", tt, got)
		}
	}
	if err := checkAddresses(Config{Listen: "127.0.0.1:0", Cluster: &ClusterConfig{Peer: ""}}); err == nil {
		t.Error("empty peer address was accepted")
	}
	if asked, err := requiresAuth(&Config{Listen: "127.0.0.1:0", Redis: ":6379"}); !asked || err != nil {
		t.Errorf("requiresAuth with a public Redis address = %v, %v, want true", asked, err)
	}
}

// The advertised address must reach this node, whatever address it listens on.
func TestAdvertisedAddressIsReachable(t *testing.T) {
	all, err := net.Listen("tcp", "0.0.0.0:0")
	if err != nil {
		t.Fatal(err)
	}
	defer all.Close()
	one, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer one.Close()
	portOf := func(l net.Listener) string { return strconv.Itoa(l.Addr().(*net.TCPAddr).Port) }
	for _, tt := range []struct {
		l               net.Listener
		addr, advertise string
		want            string
	}{
		{one, "127.0.0.1:0", "", "127.0.0.1:" + portOf(one)},
		{one, "localhost:0", "", "127.0.0.1:" + portOf(one)},
		{one, "quire-1.example.com:0", "", "quire-1.example.com:" + portOf(one)},
		{all, "0.0.0.0:0", "quire.example.com", "quire.example.com:" + portOf(all)},
		{all, "0.0.0.0:0", "quire.example.com:31460", "quire.example.com:31460"},
		{all, "0.0.0.0:0", "[2001:db8::1]", "[2001:db8::1]:" + portOf(all)},
		{all, "0.0.0.0:0", "[2001:db8::1]:31460", "[2001:db8::1]:31460"},
	} {
		d := &daemon{cfg: Config{Advertise: tt.advertise}, nativeListener: tt.l}
		if got := d.advertisedAddr(tt.l, tt.addr); got != tt.want {
			t.Errorf("listening on %s, advertised %q: %s, want %s", tt.addr, tt.advertise, got, tt.want)
		}
		if got := d.advertisedAddr(one, "127.0.0.1:0"); tt.l == all && !strings.HasSuffix(got, ":"+portOf(one)) {
			t.Errorf("second listener is advertised as %s, want its own port", got)
		}
	}
	told := (&daemon{}).advertisedAddr(all, "0.0.0.0:0")
	if host, _, err := net.SplitHostPort(told); err != nil || net.ParseIP(host) != nil && net.ParseIP(host).IsUnspecified() {
		t.Errorf("wildcard listener is advertised as %s, want a specific host", told)
	}
}
