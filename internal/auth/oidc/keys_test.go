package oidc

import (
	"bytes"
	"encoding/pem"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/status"
)

// inMemory is a transport that calls a handler directly.
type inMemory http.HandlerFunc

func (h inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	return w.Result(), r.Context().Err()
}

// newMemoryIDP returns a provider without a listener, for use with inMemory.
func newMemoryIDP(t *testing.T) *idp {
	p := &idp{t: t, Server: &httptest.Server{URL: "https://id.example.com"}}
	p.rotate()
	return p
}

func newVerifier(t *testing.T, p *idp, cfg Config) *Provider {
	t.Helper()
	cfg.Issuer, cfg.Audience, cfg.Clock = p.URL, "quire", time.Now
	v, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func expectCode(t *testing.T, v *Provider, token string, want status.Code, when string) error {
	t.Helper()
	_, _, err := v.Verify(t.Context(), token)
	if status.CodeOf(err) != want {
		t.Errorf("%s: got %v, want code %q", when, err, want)
	}
	return err
}

func writeFile(t *testing.T, path, content string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestWithdrawnKeyIsRejectedAfterCacheLifetime(t *testing.T) {
	for cacheControl, lifetime := range map[string]time.Duration{
		"": maxKeyAge, "public, max-age=60": time.Minute, "max-age=86400": maxKeyAge, "max-age=99999999999999999999": maxKeyAge,
		"max-age=0": minKeyAge, "no-store": minKeyAge,
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newMemoryIDP(t)
			v := newVerifier(t, p, Config{Transport: inMemory(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Cache-Control", cacheControl)
				p.answer(w, r)
			})})
			token := p.token(time.Now(), nil)
			expectCode(t, v, token, "", cacheControl+", published")
			p.rotate()
			time.Sleep(lifetime - time.Second)
			expectCode(t, v, token, "", cacheControl+", cached")
			time.Sleep(time.Second)
			expectCode(t, v, token, status.LoginNeeded, cacheControl+", withdrawn")
		})
	}
}

func TestExpiredKeysStayInUseDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		var log bytes.Buffer
		p := newMemoryIDP(t)
		v := newVerifier(t, p, Config{Log: slog.New(slog.NewTextHandler(&log, nil)), Transport: inMemory(func(w http.ResponseWriter, r *http.Request) {
			if hangs.Load() {
				<-r.Context().Done()
			}
			p.answer(w, r)
		})})
		token := p.token(time.Now(), nil)
		expectCode(t, v, token, "", "before the outage")
		hangs.Store(true)
		time.Sleep(maxKeyAge)
		expectCode(t, v, token, "", "first login of the outage")
		if !strings.Contains(log.String(), "cannot refresh the keys") {
			t.Errorf("log: %q", &log)
		}
		time.Sleep(retryInterval)
		start := time.Now()
		expectCode(t, v, token, "", "later login of the outage")
		if waited := time.Since(start); waited > 0 {
			t.Errorf("login waited %v for a provider that is known to be down", waited)
		}

		time.Sleep(fetchTimeout + retryInterval)
		hangs.Store(false)
		p.rotate()
		_, _, _ = v.Verify(t.Context(), token) // starts the background refresh
		synctest.Wait()
		expectCode(t, v, token, status.LoginNeeded, "after the outage")
	})
}

func TestDiscoveryUsesTokenFileAndCAFile(t *testing.T) {
	var accepted atomic.Value
	accepted.Store("Bearer first")
	p := &idp{t: t}
	p.rotate()
	p.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != accepted.Load() {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		p.answer(w, r)
	}))
	p.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	p.StartTLS()
	defer p.Close()
	dir := t.TempDir()
	caFile := writeFile(t, filepath.Join(dir, "ca"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Certificate().Raw})))
	tokenFile := writeFile(t, filepath.Join(dir, "token"), "first\n")

	for missing, cfg := range map[string]Config{"oidc-ca-file": {TokenFile: tokenFile}, "oidc-token-file": {CAFile: caFile}} {
		err := expectCode(t, newVerifier(t, p, cfg), p.token(time.Now(), nil), status.Unavailable, "without "+missing)
		if err != nil && !strings.Contains(err.Error(), missing) {
			t.Errorf("error does not name %s: %v", missing, err)
		}
	}
	v := newVerifier(t, p, Config{CAFile: caFile, TokenFile: tokenFile})
	expectCode(t, v, p.token(time.Now(), nil), "", "with both files")
	accepted.Store("Bearer second")
	writeFile(t, tokenFile, "second")
	p.rotate()
	expectCode(t, v, p.token(time.Now(), nil), "", "after the token file changed")

	for _, cfg := range []Config{{TokenFile: filepath.Join(dir, "none")}, {CAFile: filepath.Join(dir, "none")}, {CAFile: tokenFile}} {
		cfg.Issuer, cfg.Audience = p.URL, "quire"
		if _, err := New(cfg); status.CodeOf(err) != status.UsageError {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}

func TestDiscoveryTokenDoesNotFollowRedirectToOtherOrigin(t *testing.T) {
	p := newMemoryIDP(t)
	tokenFile := writeFile(t, filepath.Join(t.TempDir(), "token"), "secret")
	v := newVerifier(t, p, Config{TokenFile: tokenFile, Transport: inMemory(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Host == "id.example.com" {
			http.Redirect(w, r, "https://cdn.id.example.com"+r.URL.Path, http.StatusFound)
			return
		}
		if r.Header.Get("Authorization") != "" {
			t.Errorf("%s received the token", r.URL)
		}
		p.answer(w, r)
	})})
	expectCode(t, v, p.token(time.Now(), nil), "", "redirected")
}

func TestEmailVerifiedClaim(t *testing.T) {
	p := newMemoryIDP(t)
	for _, tt := range []struct {
		claim  any
		assume bool
		want   status.Code
	}{
		{true, false, ""},
		{"true", false, ""},
		{nil, false, status.LoginNeeded},
		{nil, true, ""},
		{false, true, status.LoginNeeded},
		{"false", true, status.LoginNeeded},
		{[]any{true}, true, status.LoginNeeded},
	} {
		claims := map[string]any{"email": "ann@example.com"}
		if tt.claim != nil {
			claims["email_verified"] = tt.claim
		}
		v := newVerifier(t, p, Config{Claim: "email", AssumeEmailVerified: tt.assume, Transport: inMemory(p.answer)})
		if _, _, err := v.Verify(t.Context(), p.token(time.Now(), claims)); status.CodeOf(err) != tt.want {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
