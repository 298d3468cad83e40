// Package provider asks an identity provider that speaks OpenID Connect, such as a company's or that of a Kubernetes
// cluster, who a client is. Its keys are fetched when a token needs them, so that a provider which is down, slow or has
// new keys keeps nobody out whose token was signed with a key that is known.
package provider

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"github.com/quirelog/quire/status"
)

// Config says whose tokens count.
type Config struct {
	// Issuer is the URL of the provider, and Audience what a token has to be for.
	Issuer, Audience string
	// Claim is what a token calls its holder. Default: sub.
	Claim string
	// Clock tells the time.
	Clock func() time.Time
	// Transport asks the provider. Default: http.DefaultTransport.
	Transport http.RoundTripper
}

const (
	// answerTime is how long the provider has for an answer.
	answerTime = 5 * time.Second
	// skew is how far the clocks of the provider and of this host may be apart.
	skew = time.Minute
	// Whoever comes with tokens of unknown keys does not have the provider asked more often than this a second.
	askedPerSecond, askedAtOnce = 1, 5
	// maxToken bounds a token.
	maxToken = 16 << 10
)

// Provider verifies tokens.
type Provider struct {
	cfg  Config
	http *http.Client

	looking  singleflight.Group
	verifier atomic.Pointer[oidc.IDTokenVerifier] // nil before the provider has said where its keys are
}

// New does not ask the provider yet.
func New(cfg Config) (*Provider, error) {
	if !strings.HasPrefix(cfg.Issuer, "https://") && !strings.HasPrefix(cfg.Issuer, "http://127.0.0.1:") {
		return nil, status.New(status.UsageError, "oidc-issuer is %q; it is a URL that begins with https://", cfg.Issuer)
	}
	if cfg.Audience == "" {
		return nil, status.New(status.UsageError, "oidc-issuer needs an oidc-audience: tokens for other services would count here otherwise")
	}
	if cfg.Claim == "" {
		cfg.Claim = "sub"
	}
	if cfg.Transport == nil {
		cfg.Transport = http.DefaultTransport
	}
	return &Provider{cfg: cfg, http: &http.Client{
		Timeout: answerTime, Transport: &seldom{cfg.Transport, rate.NewLimiter(askedPerSecond, askedAtOnce)},
	}}, nil
}

// seldom refuses to ask too often.
type seldom struct {
	next  http.RoundTripper
	limit *rate.Limiter
}

var errTooOften = errors.New("the identity provider was asked a moment ago")

func (s *seldom) RoundTrip(r *http.Request) (*http.Response, error) {
	if !s.limit.Allow() {
		return nil, errTooOften
	}
	return s.next.RoundTrip(r)
}

// IsToken says whether a login looks like a token of a provider, and not like NAME.TOKEN.
func IsToken(login string) bool {
	return strings.HasPrefix(login, "ey") && strings.Count(login, ".") == 2 && !strings.Contains(login, ".quire_")
}

// Verify gives the name that a token has for its holder, and when it ends.
func (p *Provider) Verify(ctx context.Context, token string) (name string, ends time.Time, err error) {
	if len(token) > maxToken {
		return "", ends, status.New(status.LoginNeeded, "a token of %d bytes, at most %d", len(token), maxToken)
	}
	v, err := p.look()
	if err != nil {
		return "", ends, status.New(status.Unavailable, "the identity provider does not answer: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	id, err := v.Verify(ctx, token)
	// The token may be good, and a client gives up for ever on login_needed. The library has no type for this error.
	if err != nil && strings.Contains(err.Error(), "signature: fetching keys") {
		return "", ends, status.New(status.Unavailable, "the key of the token is not known, and the identity provider cannot be asked: %w", err)
	}
	if err != nil {
		return "", ends, status.New(status.LoginNeeded, "the token is not taken: %w", err)
	}
	var claims map[string]any
	if err := id.Claims(&claims); err != nil {
		return "", ends, status.New(status.LoginNeeded, "the token is not taken: %w", err)
	}
	name, ok := claims[p.cfg.Claim].(string)
	if !ok || name == "" {
		return "", ends, status.New(status.LoginNeeded, "the token has no text as its claim %s", p.cfg.Claim)
	}
	if verified, known := claims["email_verified"].(bool); p.cfg.Claim == "email" && (!known || !verified) {
		return "", ends, status.New(status.LoginNeeded, "the provider has not verified the address of mail in the token")
	}
	return name, id.Expiry.Add(skew), nil
}

// look finds out where the keys of the provider are, once. All who wait for that share one request.
func (p *Provider) look() (*oidc.IDTokenVerifier, error) {
	if v := p.verifier.Load(); v != nil {
		return v, nil
	}
	_, err, _ := p.looking.Do("", func() (any, error) { return nil, p.discover() })
	return p.verifier.Load(), err
}

func (p *Provider) discover() error {
	// The context is for all that the provider is ever asked, which http bounds.
	found, err := oidc.NewProvider(oidc.ClientContext(context.Background(), p.http), p.cfg.Issuer)
	if err != nil {
		return err
	}
	p.verifier.CompareAndSwap(nil, found.Verifier(&oidc.Config{
		ClientID: p.cfg.Audience, Now: func() time.Time { return p.cfg.Clock().Add(-skew) },
		// Those with a shared secret are left out: the secret would be the public key.
		SupportedSigningAlgs: []string{oidc.RS256, oidc.RS384, oidc.RS512, oidc.ES256, oidc.ES384, oidc.ES512, oidc.PS256, oidc.PS384, oidc.PS512, oidc.EdDSA},
	}))
	return nil
}
