package tlsconf

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"path/filepath"
	"testing"
	"time"
)

// fileOf returns the configuration of a client with a CA file.
func fileOf(cas ...*Authority) *tls.Config {
	cfg := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost"}
	for _, a := range cas {
		cfg.RootCAs.AddCert(a.cert)
	}
	return cfg
}

// silentPin returns the configuration of a released client, which does not name its pin.
func silentPin(a *Authority) *tls.Config {
	cfg := Trust(a.Pin(), time.Now)
	cfg.NextProtos = []string{protocol}
	return cfg
}

// echoServer returns a function that connects to a server with these certificates, and one that checks a connection.
func echoServer(t *testing.T, c *Certificates) (connect func(*tls.Config) *tls.Conn, works func(*tls.Conn) bool) {
	l, addr := listen(t, c.Config())
	go func() {
		for nc, err := l.Accept(); err == nil; nc, err = l.Accept() {
			go func() {
				_, _ = io.Copy(nc, nc)
				_ = nc.Close()
			}()
		}
	}()
	connect = func(cfg *tls.Config) *tls.Conn {
		nc, err := tls.Dial("tcp", addr, cfg)
		if err == nil {
			t.Cleanup(func() { _ = nc.Close() })
		}
		return nc
	}
	return connect, func(nc *tls.Conn) bool {
		if nc == nil {
			return false
		}
		_, _ = nc.Write([]byte{1}) // the read fails too
		_, err := nc.Read(make([]byte, 1))
		return err == nil
	}
}

func TestClientsAcceptEachStageOfReplacement(t *testing.T) {
	old, next, c := authority(t), authority(t), NewCertificates(time.Now)
	connect, works := echoServer(t, c)
	resuming := fileOf(old)
	resuming.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	for stage, a := range []Authorities{{Current: old}, {Current: old, Next: next}, {Current: old, Next: next, Switched: true}, {Current: next}} {
		encoded, _ := a.Encode()
		decoded, err := DecodeAuthorities(encoded)
		if first, _ := DecodeAuthority(encoded); err != nil || decoded.ID() != a.ID() || first.Pin() != a.Current.Pin() {
			t.Fatalf("stage %d does not round-trip: %v", stage, err)
		}
		c.SetAuthorities(decoded)
		for name, client := range map[string]struct {
			cfg *tls.Config
			// accepted has a character for each stage.
			accepted string
		}{
			"old pin":                 {Trust(old.Pin(), time.Now), "+++-"},
			"new pin":                 {Trust(next.Pin(), time.Now), "-+++"},
			"released, old pin":       {silentPin(old), "+++-"},
			"released, new pin":       {silentPin(next), "--++"},
			"file with both":          {fileOf(old, next), "++++"},
			"file with the new CA":    {fileOf(next), "--++"},
			"old file, and a session": {resuming, "++--"},
		} {
			if got := works(connect(client.cfg)); got != (client.accepted[stage] == '+') {
				t.Errorf("stage %d, %s: connected is %v", stage, name, got)
			}
		}
	}
}

func TestWithdrawnAuthorityEndsOpenConnections(t *testing.T) {
	old, next, c := authority(t), authority(t), NewCertificates(time.Now)
	connect, works := echoServer(t, c)
	c.SetAuthority(old)
	early := connect(fileOf(old, next))
	c.SetAuthorities(Authorities{Current: old, Next: next, Switched: true})
	outdated, updated := connect(Trust(old.Pin(), time.Now)), connect(Trust(next.Pin(), time.Now))
	if !works(early) || !works(outdated) || !works(updated) || len(c.StandbyClients()) != 2 {
		t.Fatalf("after the switch, a connection has failed or the clients of the old CA are %v", c.StandbyClients())
	}
	c.SetAuthority(next)
	if works(early) || works(outdated) || !works(updated) {
		t.Error("exactly the connections through the old CA must end")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.conns) != 1 {
		t.Errorf("%d connections are tracked, want 1", len(c.conns))
	}
}

func TestWithdrawnClientCAEndsOpenConnections(t *testing.T) {
	a, old, next, c := authority(t), company{authority(t), t}, company{authority(t), t}, NewCertificates(time.Now)
	c.SetAuthority(a)
	files := Files{ClientCA: filepath.Join(t.TempDir(), "ca.pem")}
	trust := func(pem []byte) {
		write(t, files.ClientCA, pem)
		if err := c.Load(files); err != nil {
			t.Fatal(err)
		}
	}
	holder := func(issuer company) *tls.Config {
		pair, err := tls.X509KeyPair(issuer.issue("shop", time.Now().Add(time.Hour)))
		if err != nil {
			t.Fatal(err)
		}
		cfg := fileOf(a)
		cfg.Certificates, cfg.ClientSessionCache = []tls.Certificate{pair}, tls.NewLRUClientSessionCache(1)
		return cfg
	}
	connect, works := echoServer(t, c)
	trust(append(old.Certificate(), next.Certificate()...))
	outdated := holder(old)
	first := connect(outdated)
	works(first) // receives the session ticket
	resumed, updated, anonymous := connect(outdated), connect(holder(next)), connect(fileOf(a))
	if !works(resumed) || !works(updated) || !resumed.ConnectionState().DidResume {
		t.Fatal("a client was rejected, or has not resumed its session")
	}
	trust(next.Certificate())
	if works(first) || works(resumed) || works(connect(outdated)) || !works(updated) || !works(anonymous) {
		t.Error("exactly the clients with a certificate from the old CA must be rejected")
	}
}

func TestStaleNodeDoesNotPresentAnotherAuthority(t *testing.T) {
	old, next, c := authority(t), authority(t), NewCertificates(time.Now)
	c.SetAuthority(old)
	c.SetStale(true)
	trust, presented := Trust(next.Pin(), time.Now), false
	trust.VerifyConnection = func(tls.ConnectionState) error { presented = true; return nil }
	if err := shake(t, c.Config(), trust); err == nil || presented {
		t.Errorf("the handshake ended with %v, and a certificate was presented: %v", err, presented)
	}
}
