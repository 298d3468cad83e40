package devcluster

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/status"
)

func TestLayoutPersistsNodesPortsAndSecret(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "c")
	l, err := readLayout(dir, 0, 5000)
	if err == nil {
		err = l.write()
	}
	if err != nil {
		t.Fatal(err)
	}
	secret, err := os.ReadFile(l.secret())
	if err != nil || len(secret) < 32 {
		t.Fatalf("the secret is %q, %v", secret, err)
	}
	if err := os.Mkdir(l.data(1), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		nodes, first int
		want         int
		code         status.Code
	}{
		{0, 0, 3, ""},
		{5, 5000, 5, ""},
		{0, 0, 5, ""},
		{3, 0, 0, status.InvalidArgument},
		{0, 6000, 0, status.InvalidArgument},
		{MaxNodes + 1, 0, 0, status.InvalidArgument},
	} {
		l, err := readLayout(dir, c.nodes, c.first)
		if err == nil {
			err = l.write()
		}
		if status.CodeOf(err) != c.code {
			t.Errorf("%+v: %v", c, err)
		}
		if err == nil && (l.Nodes != c.want || l.addr(2, 1) != "127.0.0.1:5021") {
			t.Errorf("%+v: %+v", c, l)
		}
	}
	if again, err := os.ReadFile(l.secret()); string(again) != string(secret) {
		t.Errorf("the secret has changed: %v", err)
	}
}

// A cluster that failed to start because a port was in use can be given different ports.
func TestPortsCanChangeUntilNodeHasData(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "c")
	first, err := FreePort(3)
	if err != nil {
		t.Fatal(err)
	}
	l, err := readLayout(dir, 3, first)
	if err != nil {
		t.Fatal(err)
	}
	other, err := net.Listen("tcp", l.addr(2, 1))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := l.claim(); status.CodeOf(err) != status.Unavailable || !strings.Contains(err.Error(), l.addr(2, 1)) {
		t.Errorf("claim with a port in use = %v, want unavailable", err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("failed cluster start left its directory behind: %v", err)
	}
	if err := l.write(); err != nil { // earlier versions wrote the layout before checking the ports
		t.Fatal(err)
	}
	if l, err = readLayout(dir, 0, 6000); err != nil || l.First != 6000 {
		t.Errorf("other ports for a cluster without data: %+v, %v", l, err)
	}
}

func TestFirstNodeBootstrapsOnlyOnce(t *testing.T) {
	l, err := readLayout(t.TempDir(), 3, 5000)
	if err != nil {
		t.Fatal(err)
	}
	others := l.addr(1, 1) + "," + l.addr(2, 1)
	has := func(i int) {
		t.Helper()
		if err := os.Mkdir(l.data(i), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if got := l.join(0); got != "" {
		t.Errorf("in a new directory the first node joins %s", got)
	}
	if got := l.join(1); !strings.HasPrefix(got, l.addr(0, 1)) {
		t.Errorf("the second node joins %s", got)
	}
	has(1)
	if got := l.join(0); got != others {
		t.Errorf("without its data the first node joins %q, want %s", got, others)
	}
	has(0)
	if got := l.join(0); got != "" {
		t.Errorf("with its data the first node joins %s", got)
	}
}

func TestProcessReadyAndStop(t *testing.T) {
	for _, c := range []struct{ script, ready, err string }{
		{"echo story >&2; echo 'quire ready listen=a:1 http=b:2' >&2; exec sleep 1000", "a:1", ""},
		{"echo 'quire: the disk is full' >&2; exit 1", "", "the disk is full"},
		{"trap '' TERM; echo 'quire ready listen=a:1' >&2; exec sleep 1000", "a:1", ""},
	} {
		p, err := Start(Command{Line: []string{"sh", "-c", c.script}, Log: filepath.Join(t.TempDir(), "log")})
		if err != nil {
			t.Fatal(err)
		}
		facts, err := p.Ready(t.Context())
		if facts["listen"] != c.ready || (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: %v, %v", c.script, facts, err)
		}
		_ = p.Stop(100 * time.Millisecond)
		if p.Err() == nil {
			t.Errorf("%s: process exited cleanly, want an error", c.script)
		}
	}
}

func TestLaunchReportsAddresses(t *testing.T) {
	launch := func(script string, limit time.Duration) (*Broker, error) {
		return Launch(t.Context(), Command{Line: []string{"sh", "-c", script}, Log: filepath.Join(t.TempDir(), "log")}, limit)
	}
	b, err := launch("echo 'quire ready listen=a:1 http=b:2' >&2; exec sleep 1000", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	if b.Addr != "a:1" || b.HTTP != "b:2" || b.Recovery <= 0 || b.LogTail(3) != "" {
		t.Errorf("unexpected broker %+v, log: %q", b, b.LogTail(3))
	}
	b.Kill()
	if err := b.Stop(time.Minute); err != nil {
		t.Errorf("Stop of an exited process: %v", err)
	}
	_, err = launch("echo 'reading much' >&2; exec sleep 1000", 100*time.Millisecond)
	if status.CodeOf(err) != status.Timeout || !strings.Contains(err.Error(), "reading much") {
		t.Errorf("start of a broker that never becomes ready = %v, want timeout", err)
	}
}

func TestFreePortReturnsDistinctBlocks(t *testing.T) {
	seen := map[int]bool{}
	for range 20 {
		port, err := FreePort(3)
		if err != nil || seen[port] {
			t.Fatalf("got duplicate port %d or error %v", port, err)
		}
		seen[port] = true
	}
}
