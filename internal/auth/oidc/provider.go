// Package oidc verifies the tokens of an OpenID Connect identity provider, such as a company's or that of a
// Kubernetes cluster. Signing keys are cached for a few minutes, so a withdrawn key stops working. While the provider is
// unreachable the cached keys stay in use, so its outage does not lock clients out.
package oidc

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/quirelog/quire/status"
)

// Config specifies which tokens are accepted and how to reach the provider.
type Config struct {
	// Issuer is the provider's URL. Audience is the value required in a token's aud claim.
	Issuer, Audience string
	// Claim is the token claim that holds the identity's name. Default: sub.
	Claim string
	// AssumeEmailVerified accepts the claim email from a token that has no email_verified claim. A token that marks
	// the address as unverified is still rejected.
	AssumeEmailVerified bool
	// TokenFile contains a bearer token for requests to the provider. It is read for each request, because Kubernetes
	// rotates it. Default: requests are anonymous.
	TokenFile string
	// CAFile contains the certificate authorities of the provider in PEM. Default: those of the system.
	CAFile string
	// Clock returns the current time.
	Clock func() time.Time
	// Log receives failures to refresh the keys. Default: they are dropped.
	Log *slog.Logger
	// Transport sends the requests to the provider. Default: http.DefaultTransport, with CAFile if that is set.
	Transport http.RoundTripper
}

const (
	// fetchTimeout limits one fetch of the keys, including discovery.
	fetchTimeout = 5 * time.Second
	// MaxClockSkew is the tolerated difference between the provider's clock and this host's.
	MaxClockSkew = time.Minute
	// maxTokenBytes is the maximum size of a token.
	maxTokenBytes = 16 << 10
)

// Provider verifies tokens.
type Provider struct {
	cfg  Config
	keys *keyCache
}

// New validates cfg and returns a Provider. It does not contact the identity provider.
func New(cfg Config) (*Provider, error) {
	if !isPrivate(cfg.Issuer) {
		return nil, status.New(status.UsageError, "oidc-issuer must be a URL that starts with https://, got %q", cfg.Issuer)
	}
	if cfg.Audience == "" {
		return nil, status.New(status.UsageError, "oidc-issuer requires oidc-audience: without it, tokens issued for other services would be accepted")
	}
	if cfg.Claim == "" {
		cfg.Claim = "sub"
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	c, err := newClient(&cfg)
	if err != nil {
		return nil, err
	}
	return &Provider{cfg: cfg, keys: newKeyCache(c, cfg.Clock, cfg.Log)}, nil
}

// IsToken reports whether login looks like a JWT rather than NAME.TOKEN.
func IsToken(login string) bool {
	return strings.HasPrefix(login, "ey") && strings.Count(login, ".") == 2 && !strings.Contains(login, ".quire_")
}

// Verify validates a token and returns its holder's name and its expiry, extended by the tolerated clock skew.
func (p *Provider) Verify(ctx context.Context, token string) (name string, ends time.Time, err error) {
	if len(token) > maxTokenBytes {
		return "", ends, status.New(status.LoginNeeded, "token of %d bytes exceeds the limit of %d", len(token), maxTokenBytes)
	}
	keys, err := p.keys.current(ctx)
	if err != nil {
		return "", ends, status.New(status.Unavailable, "cannot fetch the keys of the identity provider: %w", err)
	}
	check := &signatureCheck{cache: p.keys, keys: keys}
	id, err := oidc.NewVerifier(p.cfg.Issuer, check, &oidc.Config{
		ClientID: p.cfg.Audience, Now: func() time.Time { return p.cfg.Clock().Add(-MaxClockSkew) },
		SupportedSigningAlgs: algorithms[string](),
	}).Verify(ctx, token)
	// The signing keys could not be fetched, so the token may still be valid. Return a retryable error, because
	// a client would not retry after the error login_needed.
	if check.fetchErr != nil {
		return "", ends, status.New(status.Unavailable, "the token's signing key is unknown, and fetching keys from the identity provider failed: %w", check.fetchErr)
	}
	if err != nil {
		return "", ends, status.New(status.LoginNeeded, "invalid token: %w", err)
	}
	var claims map[string]any
	if err := id.Claims(&claims); err != nil {
		return "", ends, status.New(status.LoginNeeded, "invalid token: %w", err)
	}
	name, ok := claims[p.cfg.Claim].(string)
	if !ok || name == "" {
		return "", ends, status.New(status.LoginNeeded, "token claim %s must be a non-empty string", p.cfg.Claim)
	}
	if p.cfg.Claim == "email" {
		if err := p.checkEmailVerified(claims["email_verified"]); err != nil {
			return "", ends, err
		}
	}
	return name, id.Expiry.Add(MaxClockSkew), nil
}

// checkEmailVerified validates the claim email_verified, which some providers send as text and others omit.
func (p *Provider) checkEmailVerified(claim any) error {
	text, _ := claim.(string)
	switch {
	case claim == true, strings.EqualFold(text, "true"), claim == nil && p.cfg.AssumeEmailVerified:
		return nil
	case claim == nil:
		return status.New(status.LoginNeeded,
			"the token has no email_verified claim: set oidc-assume-email-verified if users cannot choose their address, or use another oidc-claim")
	}
	return status.New(status.LoginNeeded, "the provider has not verified the email address in the token")
}
