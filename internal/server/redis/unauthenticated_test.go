package redis

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/authz"
)

// An unauthenticated client is disconnected after loginTimeout and cannot send large commands.
func TestUnauthenticatedClientIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(Config{Service: closedService()})
		if err != nil {
			t.Fatal(err)
		}
		defer s.stop()
		for _, says := range []string{"", "RESET\r\n", "*1\r\n$4\r\nauth\r\n", "*2\r\n$4\r\nauth\r\n$1000000\r\n"} {
			here, there := net.Pipe()
			ended := make(chan struct{})
			go func() {
				newConn(s, there).serve()
				close(ended)
			}()
			go func() { _, _ = here.Write([]byte(says)) }()
			begin := time.Now()
			heard := make([]byte, 1000)
			n := 0
			for {
				m, err := here.Read(heard[n:])
				if n += m; err != nil {
					break
				}
			}
			<-ended
			if took := time.Since(begin); took > loginTimeout {
				t.Errorf("%q keeps a connection for %v", says, took)
			}
			if large := strings.Contains(says, "1000000"); large != strings.Contains(string(heard[:n]), "unauthenticated bulk length") {
				t.Errorf("%q is answered with %q", says, heard[:n])
			}
			_ = here.Close()
		}
	})
}

// FuzzStranger sends arbitrary bytes without valid credentials. The broker is nil, so reaching it would panic.
func FuzzStranger(f *testing.F) {
	s, err := New(Config{Service: closedService()})
	if err != nil {
		f.Fatal(err)
	}
	defer s.stop()
	close(s.ready)
	f.Add("HELLO 3 AUTH a b SETNAME c\r\nRESET\r\n*2\r\n$4\r\nAUTH\r\n$1\r\nx\r\nGET k\r\nTIME\r\n")
	f.Fuzz(func(t *testing.T, says string) {
		here, there := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, here) }()
		go func() {
			_, _ = io.WriteString(here, says)
			_ = here.Close()
		}()
		newConn(s, there).serve()
		if n := s.reserved.Load(); n != 0 {
			t.Errorf("%d bytes stay borrowed", n)
		}
	})
}

// closedService has no broker and accepts no credentials.
func closedService() *api.Service {
	return api.New(api.Config{Backend: api.Backend{State: inService{}}, Authenticate: func(tlsconf.Credentials) (*authz.Session, error) { return nil, errors.New("nobody") }})
}

// inService is a broker that panics on every method except the health check.
type inService struct{ api.StateBackend }

func (inService) CheckInService() error { return nil }
