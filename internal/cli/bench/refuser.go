package bench

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/internal/network/tlsconf"
)

// Refuse runs the baseline server for failed logins until ctx is canceled. It reads each request, applies the
// same delay as a broker, and sends a fixed 401 response. Like a broker, it writes a ready line with its
// address to out.
func Refuse(ctx context.Context, listen string, out io.Writer) error {
	authority, err := tlsconf.NewAuthority()
	if err != nil {
		return err
	}
	certificates := tlsconf.NewCertificates(time.Now)
	certificates.SetAuthority(authority)
	ln, err := tls.Listen("tcp", listen, certificates.Config())
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = ln.Close() })
	fmt.Fprintf(out, "quire ready listen=%s pin=%s\n", ln.Addr(), authority.Pin())
	var serving sync.WaitGroup
	defer serving.Wait()
	for {
		nc, err := ln.Accept()
		if err != nil && ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		serving.Go(func() { refuse(ctx, nc) })
	}
}

func refuse(ctx context.Context, nc net.Conn) {
	defer nc.Close()
	defer context.AfterFunc(ctx, func() { _ = nc.Close() })()
	for request := make([]byte, len(badLogin)); ; {
		if _, err := io.ReadFull(nc, request); err != nil {
			return
		}
		tasks.Pause(ctx, tlsconf.RejectionDelay)
		if _, err := io.WriteString(nc, "HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n"); err != nil {
			return
		}
	}
}

// launchRefuser starts Refuse in a separate process. In this process, its wakeups would be cheaper than a
// broker's and skew the comparison.
func (r *run) launchRefuser(ctx context.Context) (_ *devcluster.Broker, pin string, _ error) {
	p, err := devcluster.Launch(ctx, devcluster.Command{Line: r.Refuser, Env: r.Env, Log: filepath.Join(r.home, "refuser.log")}, startTimeout)
	if err != nil {
		return nil, "", err
	}
	said, err := p.Ready(ctx)
	if err != nil {
		p.Kill()
	}
	return p, said["pin"], err
}
