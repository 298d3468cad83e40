package tlsconf

import (
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/network/eventloop"
)

// BenchmarkWrite measures 1 MiB writes as clients and brokers make them, with and without TLS.
func BenchmarkWrite(b *testing.B) {
	a, err := NewAuthority()
	if err != nil {
		b.Fatal(err)
	}
	c := NewCertificates(time.Now)
	c.SetAuthority(a)
	for _, secure := range []bool{false, true} {
		b.Run(fmt.Sprintf("tls=%v", secure), func(b *testing.B) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			if secure {
				ln = Listen(ln, c.Config(), nil, 10_000)
			}
			defer ln.Close()
			read := make(chan struct{})
			go func() {
				defer close(read)
				if nc, err := ln.Accept(); err == nil {
					_, _ = io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{nc}, make([]byte, 32<<10))
				}
			}()
			nc, err := net.Dial("tcp", ln.Addr().String())
			if err != nil {
				b.Fatal(err)
			}
			if secure {
				c := Client(nc, Trust(a.Pin(), time.Now))
				if err := c.Handshake(); err != nil {
					b.Fatal(err)
				}
				nc = c
			}
			piece := make([]byte, 1<<20)
			b.SetBytes(1 << 20)
			for b.Loop() {
				if _, err := eventloop.Write(nc, &net.Buffers{piece[:100], piece[100:]}); err != nil {
					b.Fatal(err)
				}
			}
			_ = nc.Close()
			<-read
		})
	}
}

// BenchmarkHandshake measures both sides of a TLS handshake.
func BenchmarkHandshake(b *testing.B) {
	a, err := NewAuthority()
	if err != nil {
		b.Fatal(err)
	}
	c := NewCertificates(time.Now)
	c.SetAuthority(a)
	cfg, trust := c.Config(), Trust(a.Pin(), time.Now)
	for b.Loop() {
		here, there := net.Pipe()
		go func() { _ = Server(there, nil, cfg).Handshake() }()
		if err := Client(here, trust).Handshake(); err != nil {
			b.Fatal(err)
		}
		_ = here.Close()
	}
}
