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

	"github.com/quirelog/quire/internal/fleet"
	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/internal/transport"
)

// Refuse is the minimal server for bad logins: it reads one, waits as a broker does, and writes a fixed answer. It tells out where it
// listens, as a broker does, and serves until ctx ends.
func Refuse(ctx context.Context, listen string, out io.Writer) error {
	authority, err := transport.NewAuthority()
	if err != nil {
		return err
	}
	certificates := transport.NewCertificates(time.Now)
	certificates.Use(authority)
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
		tasks.Pause(ctx, transport.SlowRefusal)
		if _, err := io.WriteString(nc, "HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n"); err != nil {
			return
		}
	}
}

// launchRefuser starts that as a process of its own. In this one it would be woken for less than a broker is.
func (r *run) launchRefuser(ctx context.Context) (_ *fleet.Broker, pin string, _ error) {
	p, err := fleet.Launch(ctx, fleet.Command{Line: r.Refuser, Env: r.Env, Log: filepath.Join(r.home, "refuser.log")}, startLimit)
	if err != nil {
		return nil, "", err
	}
	said, err := p.Ready(ctx)
	if err != nil {
		p.Kill()
	}
	return p, said["pin"], err
}
