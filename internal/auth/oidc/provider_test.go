package oidc

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quirelog/quire/status"
)

// idp is a fake identity provider with one signing key at a time.
type idp struct {
	*httptest.Server
	t testing.TB

	mu    sync.Mutex
	id    int
	key   *ecdsa.PrivateKey
	down  bool
	asked int
}

func newIDP(t testing.TB) *idp {
	p := &idp{t: t}
	p.rotate()
	p.Server = httptest.NewServer(http.HandlerFunc(p.answer))
	t.Cleanup(p.Close)
	return p
}

func (p *idp) rotate() {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		p.t.Fatal(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.id++
	p.key = key
}

func (p *idp) answer(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.asked++
	var m any = map[string]any{"issuer": p.URL, "jwks_uri": p.URL + "/keys", "id_token_signing_alg_values_supported": []string{"ES256"}}
	if r.URL.Path == "/keys" {
		m = jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: p.key.Public(), KeyID: fmt.Sprint(p.id), Algorithm: "ES256"}}}
	}
	if p.down {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	_ = json.NewEncoder(w).Encode(m)
}

// token returns a signed token with the default claims, overridden by change.
func (p *idp) token(now time.Time, change map[string]any) string {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	return sign(p.t, jose.ES256, p.key, fmt.Sprint(p.id), p.URL, now, change)
}

func sign(t testing.TB, alg jose.SignatureAlgorithm, key crypto.PrivateKey, id, issuer string, now time.Time, change map[string]any) string {
	t.Helper()
	claims := map[string]any{"iss": issuer, "aud": "quire", "sub": "shop", "exp": now.Add(time.Hour).Unix(), "iat": now.Unix()}
	for name, value := range change {
		claims[name] = value
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: alg, Key: key}, (&jose.SignerOptions{}).WithHeader("kid", id))
	if err != nil {
		t.Fatal(err)
	}
	b, err := json.Marshal(claims)
	if err != nil {
		t.Fatal(err)
	}
	signed, err := signer.Sign(b)
	if err != nil {
		t.Fatal(err)
	}
	text, err := signed.CompactSerialize()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestProviderTokenAuthenticatesHolder(t *testing.T) {
	p, other, now := newIDP(t), newIDP(t), time.Now()
	v, err := New(Config{Issuer: p.URL, Audience: "quire", Clock: func() time.Time { return now }})
	if err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		token string
		want  status.Code
	}{
		"good":                      {p.token(now, nil), ""},
		"the provider's fast clock": {p.token(now.Add(50*time.Second), nil), ""},
		"just expired":              {p.token(now, map[string]any{"exp": now.Add(-50 * time.Second).Unix()}), ""},
		"expired":                   {p.token(now, map[string]any{"exp": now.Add(-2 * time.Minute).Unix()}), status.LoginNeeded},
		"not valid yet":             {p.token(now, map[string]any{"nbf": now.Add(time.Hour).Unix()}), status.LoginNeeded},
		"for another service":       {p.token(now, map[string]any{"aud": "wiki"}), status.LoginNeeded},
		"of another provider":       {other.token(now, nil), status.LoginNeeded},
		"signed by somebody else":   {other.token(now, map[string]any{"iss": p.URL}), status.LoginNeeded},
		"without a name":            {p.token(now, map[string]any{"sub": ""}), status.LoginNeeded},
		"cut short":                 {p.token(now, nil)[:100], status.LoginNeeded},
		"signed with a password":    {sign(t, jose.HS256, []byte(strings.Repeat("x", 32)), "1", p.URL, now, nil), status.LoginNeeded},
		"too long":                  {strings.Repeat("x", maxTokenBytes+1), status.LoginNeeded},
	} {
		who, ends, err := v.Verify(t.Context(), tt.token)
		if status.CodeOf(err) != tt.want || err == nil && (who != "shop" || ends.Before(now)) {
			t.Errorf("%s: %q until %v, %v", name, who, ends, err)
		}
	}
}

func TestKeyRotationAndProviderOutage(t *testing.T) {
	p, now := newIDP(t), time.Now()
	v, err := New(Config{Issuer: p.URL, Audience: "quire", Clock: func() time.Time { return now }})
	if err != nil {
		t.Fatal(err)
	}
	set := func(down bool) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.down = down
	}
	set(true)
	if _, _, err := v.Verify(t.Context(), p.token(now, nil)); status.CodeOf(err) != status.Unavailable {
		t.Errorf("Verify with the provider down at startup = %v, want unavailable", err)
	}
	set(false)
	if _, _, err := v.Verify(t.Context(), p.token(now, nil)); err != nil {
		t.Errorf("Verify after the provider recovered: %v", err)
	}
	p.rotate()
	old := p.token(now, nil)
	if _, _, err := v.Verify(t.Context(), old); err != nil {
		t.Errorf("Verify after key rotation: %v", err)
	}
	set(true)
	if _, _, err := v.Verify(t.Context(), old); err != nil {
		t.Errorf("Verify with a cached key while the provider is down: %v", err)
	}
	p.rotate()
	if _, _, err := v.Verify(t.Context(), p.token(now, nil)); status.CodeOf(err) != status.Unavailable {
		t.Errorf("Verify with an unknown key while the provider is down = %v, want unavailable", err)
	}
	// Tokens with unknown keys cannot trigger unlimited fetches.
	strange := newIDP(t)
	for range 5 {
		strange.rotate()
	}
	bad := strange.token(now, map[string]any{"iss": p.URL})
	for range 1000 {
		if _, _, err := v.Verify(t.Context(), bad); err == nil {
			t.Fatal("invalid token was accepted")
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.asked > 100 {
		t.Errorf("provider got %d requests, want at most 100", p.asked)
	}
}

func TestNewRejectsInvalidConfig(t *testing.T) {
	for _, cfg := range []Config{{}, {Issuer: "https://id.example.com"}, {Issuer: "http://id.example.com", Audience: "quire"}} {
		if _, err := New(cfg); status.CodeOf(err) != status.UsageError {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}

// silent is a provider that never responds.
type silent struct{}

func (silent) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestLoginsDoNotQueueBehindSlowProvider(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, err := New(Config{Issuer: "https://id.example.com", Audience: "quire", Clock: time.Now, Transport: silent{}})
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		var logins sync.WaitGroup
		for range 100 {
			logins.Go(func() {
				if _, _, err := v.Verify(t.Context(), "ey.x.y"); status.CodeOf(err) != status.Unavailable || time.Since(began) > fetchTimeout {
					t.Errorf("after %v: %v", time.Since(began), err)
				}
			})
		}
		logins.Wait()
	})
}

func TestCredentialIsNotMistakenForProviderToken(t *testing.T) {
	if IsToken("eyal@example.com.quire_abc") {
		t.Error("credential whose name starts with ey was mistaken for a JWT")
	}
}

func FuzzToken(f *testing.F) {
	p, now := newIDP(f), time.Now()
	v, err := New(Config{Issuer: p.URL, Audience: "quire", Clock: func() time.Time { return now }})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(p.token(now, nil))
	f.Fuzz(func(t *testing.T, token string) {
		if name, _, err := v.Verify(t.Context(), token); err == nil && name != "shop" {
			t.Errorf("token %q authenticated as %q", token, name)
		}
	})
}
