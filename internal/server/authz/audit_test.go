package authz

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

func TestAuditLogRateLimitsAndRotates(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	a, err := OpenAudit(path, func() time.Time { return now }, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	// A client fails to log in a million times while an administrator works.
	for range 1_000_000 {
		a.logEvent(Event{Who: "x\"\n", From: "192.0.2.1:1", Action: "log in"}, acl.ErrLogin)
	}
	a.logEvent(Event{Who: "admin", Action: "delete topic", About: "orders"}, nil)
	now = now.Add(time.Second)
	a.logEvent(Event{Action: "log in"}, acl.ErrLogin)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if n := bytes.Count(b, []byte("\n")); n != failureBurst+2 {
		t.Errorf("%d lines", n)
	}
	if !strings.Contains(string(b), `{"time":"2030-01-01T00:00:00Z","who":"admin","action":"delete topic","about":"orders","code":"ok"}`+"\n") ||
		!strings.HasSuffix(string(b), `"code":"login_needed","left_out":999900}`+"\n") {
		t.Errorf("log ends with %s, want a count of omitted events", b[len(b)-300:])
	}
	// A full file is rotated.
	a.file.size = MaxAudit
	a.logEvent(Event{Who: "admin", Action: "create topic"}, status.New(status.TopicExists, "no"))
	before, err := os.ReadFile(path + ".1")
	if err != nil || !bytes.Equal(before, b) {
		t.Errorf("existing log content was lost: %v", err)
	}
	if info, err := os.Stat(path); err != nil || info.Size() == 0 || info.Size() > 200 || info.Mode().Perm() != 0o600 {
		t.Errorf("the next file is %v, %v", info, err)
	}
	var none *Audit
	none.logEvent(Event{}, io.EOF) // a nil log discards events
	if err := none.Close(); err != nil {
		t.Error(err)
	}
}

func TestLoginFloodDoesNotHideOtherFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, log := filepath.Join(t.TempDir(), "audit.jsonl"), slog.New(slog.DiscardHandler)
		audit, err := OpenAudit(path, time.Now, log)
		if err != nil {
			t.Fatal(err)
		}
		g := New(Config{Catalog: newShared(), Tenants: noTopics{}, Clock: time.Now, Log: log, Certificates: tlsconf.NewCertificates(time.Now), AuthRequired: true, Audit: audit})
		defer g.Close()
		var flood sync.WaitGroup
		defer flood.Wait()
		for range 1000 {
			flood.Go(func() { _, _ = g.Login(tlsconf.Credentials{From: "192.0.2.1:1"}) })
			synctest.Wait()
		}
		_, _ = g.Login(tlsconf.Credentials{From: "192.0.2.2:1"})
		b, err := os.ReadFile(path)
		before := bytes.Count(b, []byte("192.0.2.1"))
		last := fmt.Sprintf(`"from":"192.0.2.2:1","action":"log in","code":"login_needed","left_out":%d}`, 1000-before)
		if err != nil || before == 0 || !bytes.Contains(b, []byte(last)) {
			t.Errorf("%s, %v", b, err)
		}
	})
}

// BenchmarkRefusedLogin measures the cost of repeated failed logins on one connection.
func BenchmarkRefusedLogin(b *testing.B) {
	audit, err := OpenAudit(filepath.Join(b.TempDir(), "audit.jsonl"), time.Now, slog.New(slog.DiscardHandler))
	if err != nil {
		b.Fatal(err)
	}
	g := New(Config{Catalog: newShared(), Tenants: noTopics{}, Clock: time.Now, Log: slog.New(slog.DiscardHandler), Certificates: tlsconf.NewCertificates(time.Now), AuthRequired: true, Audit: audit})
	defer g.Close()
	claim := tlsconf.Credentials{Login: acl.Credential("shop", acl.NewToken([32]byte{1})), From: "192.0.2.1:1"}
	for b.Loop() {
		if _, err := g.Login(claim); err == nil {
			b.Fatal("Login succeeded, want an error")
		}
	}
}
