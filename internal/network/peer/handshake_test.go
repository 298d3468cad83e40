package peer

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// When two nodes are incompatible, both report the reason.
func TestIncompatibleNodesReportReason(t *testing.T) {
	other := ident.Incarnation{0xc2}
	for name, tc := range map[string]struct {
		change func(*Config)
		code   status.Code
		texts  []string
	}{
		"another secret": {func(c *Config) { c.Secret = []byte("another") }, status.Unauthorized, []string{"secret"}},
		"another cluster": {
			func(c *Config) { c.Cluster = func() ident.Incarnation { return other } },
			status.InvalidArgument,
			[]string{cluster.String(), other.String()},
		},
		"a copied store": {func(c *Config) { c.Self.Store = ident.StoreID{1} }, status.InvalidArgument, []string{"have the same store ID"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				var log bytes.Buffer
				cfg := config(n, 1)
				cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
				a := join(t, n, cfg)
				cfg = config(n, 2)
				cfg.Handler = nopHandler{}
				tc.change(&cfg)
				b, err := New(cfg)
				if err != nil {
					t.Fatal(err)
				}
				defer b.Close()
				_, err = b.newNode(ident.StoreID{}).connect(t.Context(), "a", Small)
				if status.CodeOf(err) != tc.code {
					t.Errorf("dialer got unexpected error %v", err)
				}
				synctest.Wait()
				a.Close()
				for _, text := range tc.texts {
					if !strings.Contains(log.String(), text) || !strings.Contains(err.Error(), text) {
						t.Errorf("%q is missing in %v or\n%s", text, err, &log)
					}
				}
			})
		})
	}
}

// A version mismatch is reported to the other node, whichever side is newer.
func TestVersionMismatchIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		var log bytes.Buffer
		cfg := config(n, 1)
		cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
		a := join(t, n, cfg)
		later := introduction(Version, []byte("what nobody knows yet"))
		later[len(preface)]++

		nc, err := n.dial(t.Context(), "", "a")
		if err != nil {
			t.Fatal(err)
		}
		if h, _, err := readHello(nc); err != nil || h.Store != a.self.Store {
			t.Errorf("hello from a = %+v, %v", h, err)
		}
		if _, err := nc.Write(later); err != nil {
			t.Error(err)
		}
		if _, err := nc.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("Read = %v, want a to close the connection", err)
		}

		ln := n.listen("later")
		a.SetPeers([]Peer{{ident.StoreID{2}, "later"}})
		far, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := far.Write(later); err != nil {
			t.Error(err)
		}
		if _, _, err := readHello(far); status.CodeOf(err) != status.ProtocolViolation { // the reply has a version but no hello
			t.Errorf("reply from a = %v, want protocol_violation", err)
		}
		synctest.Wait()
		a.Close()
		if got := strings.Count(log.String(), string(status.VersionMismatch)); got != 2 {
			t.Errorf("version mismatch was logged %d times, want 2:\n%s", got, &log)
		}
	})
}

// A connection that is not from a node is closed within a bounded time.
func TestUnauthenticatedConnectionsAreClosed(t *testing.T) {
	hello := config(newNetwork(), 2).helloFor()
	for name, said := range map[string][]byte{
		"nothing":         nil,
		"HTTP":            []byte("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"),
		"TLS":             []byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"),
		"zeros":           make([]byte, 1<<20),
		"a byte a second": hello,
		"no proof":        append(bytes.Clone(hello), make([]byte, proofSize)...),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				a := join(t, n, config(n, 1))
				nc, err := n.dial(t.Context(), "", "a")
				if err != nil {
					t.Fatal(err)
				}
				sent := make(chan struct{})
				go func() {
					defer close(sent)
					piece := len(said)
					if name == "a byte a second" {
						piece = 1
					}
					for b := range slices.Chunk(said, max(piece, 1)) {
						if _, err := nc.Write(b); err != nil {
							return
						}
						time.Sleep(time.Second)
					}
				}()
				before := time.Now()
				got, err := io.ReadAll(nc)
				if d := time.Since(before); err != nil || d > 5*time.Second || len(got) > 1<<10 {
					t.Errorf("%d bytes and %v after %v", len(got), err, d)
				}
				synctest.Wait()
				if len(a.unauthenticated) > 0 || len(a.ups) > 0 {
					t.Error("connection is still registered")
				}
				_ = nc.Close()
				<-sent
			})
		})
	}
}

func (c Config) helloFor() []byte { return (&hello{Remote: c.Self}).encode() }

// Idle unauthenticated connections are evicted by newer ones.
func TestUnauthenticatedConnectionsDoNotBlockNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		cfg := config(n, 1)
		cfg.MaxUnauthenticated = 4
		a := join(t, n, cfg)
		var idle []net.Conn
		for range 10 {
			nc, err := n.dial(t.Context(), "", "a")
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			idle = append(idle, nc)
		}
		synctest.Wait()
		if _, err := io.ReadAll(idle[5]); err != nil {
			t.Error(err)
		}
		if len(a.unauthenticated) != 4 {
			t.Errorf("%d unauthenticated connections remain, want 4", len(a.unauthenticated))
		}
		before := time.Now()
		know(a, join(t, n, config(n, 2)))
		if d := time.Since(before); d > 0 {
			t.Errorf("a node waited for %v", d)
		}
	})
}

// played is a connection that returns scripted bytes and ignores writes.
type played struct {
	net.Conn
	said *bytes.Reader
}

func (p played) Read(b []byte) (int, error)  { return p.said.Read(b) }
func (p played) Write(b []byte) (int, error) { return len(b), nil }
func (p played) Close() error                { return nil }
func (p played) SetDeadline(time.Time) error { return nil }
func (p played) RemoteAddr() net.Addr        { return &net.TCPAddr{} }

// recordSize is an upper bound on the size of a TLS record.
const recordSize = 17 << 10

// FuzzHandshake checks that no input authenticates to either side without the secret, and that neither side
// reads more than a handshake or one TLS record.
func FuzzHandshake(f *testing.F) {
	first := config(newNetwork(), 2).helloFor()
	f.Add(first)
	f.Add(append(bytes.Clone(first), make([]byte, proofSize)...))
	f.Add(append(bytes.Clone(first), append([]byte{welcome}, make([]byte, proofSize)...)...))
	f.Add(append(bytes.Clone(first), 0, 2, 0, 10, 0))
	f.Add([]byte("GET / HTTP/1.1\r\n"))
	f.Add(introduction(Version, nil))
	f.Add(append(introduction(secureVersion, nil), 0x16, 3, 3, 0, 1, 0))
	f.Add([]byte{0x16, 3, 3, 0, 1, 0})
	cfg := config(newNetwork(), 1)
	cfg.Handler = nopHandler{}
	m, err := New(cfg)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(m.Close)
	f.Fuzz(func(t *testing.T, said []byte) {
		check := func(side string, r *bytes.Reader, err error) {
			var e *status.Error
			if err == nil || !errors.As(err, &e) && !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("%s ended with %v", side, err)
			}
			if n := len(said) - r.Len(); n > maxHello+prefaceSize+3+maxRejectionBytes+recordSize {
				t.Errorf("%s read %d bytes", side, n)
			}
		}
		r := bytes.NewReader(said)
		_, _, _, err := m.acceptorHandshake(played{said: r})
		check("who was dialed", r, err)
		r = bytes.NewReader(said)
		_, _, err = m.dialerHandshake(played{said: r}, Small, ident.StoreID{}, m.cfg.Secret)
		check("the dialer", r, err)
		if h, b, err := readHello(bytes.NewReader(said)); err == nil && !bytes.Equal(h.encode(), b) {
			t.Errorf("%x is read as %+v", b, h)
		}
	})
}
