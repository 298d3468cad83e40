package node

import (
	"context"
	"net"
	"time"

	"github.com/quirelog/quire/status"
)

// CheckListen rejects a HOST:PORT address that is reachable from other hosts, unless insecure is set. Without
// authentication, any client that can connect has full access.
func CheckListen(addr string, insecure bool) error {
	private, err := IsLoopback(addr)
	if err == nil && !private && !insecure {
		err = status.New(status.InsecureListen,
			"%s is reachable from other hosts but has neither TLS nor authentication", addr)
	}
	return err
}

// ListenHost checks that addr has the form HOST:PORT and returns the host, which may be empty. It does not resolve it.
func ListenHost(addr string) (string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || port == "" {
		return "", status.New(status.UsageError, "address must have the form HOST:PORT, got %q", addr)
	}
	if _, err := net.LookupPort("tcp", port); err != nil {
		return "", status.New(status.UsageError, "invalid port in address %q", addr)
	}
	return host, nil
}

// IsLoopback reports whether a listener on addr, HOST:PORT, is reachable only from this host. A host name must
// resolve exclusively to loopback addresses.
func IsLoopback(addr string) (bool, error) {
	host, err := ListenHost(addr)
	if err != nil || host == "" {
		return false, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return false, status.New(status.UsageError, "cannot resolve address %q: %w", addr, err)
	}
	for _, ip := range ips {
		if !ip.Unmap().IsLoopback() {
			return false, nil
		}
	}
	return true, nil
}

// resolveTimeout limits the DNS lookup of a listen address.
const resolveTimeout = 5 * time.Second

// Listen opens a TCP listener. It does not validate addr; see CheckListen.
func Listen(addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, status.New(status.Unavailable, "cannot listen on %s: %w", addr, err)
	}
	return l, nil
}
