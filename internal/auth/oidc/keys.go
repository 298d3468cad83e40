package oidc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"
)

const (
	// The identity provider's signing keys are cached for the Cache-Control max-age of its response, clamped to
	// these limits.
	minKeyAge = 5 * time.Second
	maxKeyAge = 5 * time.Minute
	// retryInterval is the time between attempts to refresh expired keys while the provider is unreachable.
	retryInterval = 10 * time.Second
	// fetchesPerSecond and fetchBurst rate-limit the key set fetches that are triggered by tokens signed with
	// an unknown key.
	fetchesPerSecond, fetchBurst = 1, 5
)

// algorithms returns the accepted signature algorithms. HMAC is excluded: its secret would be the public key.
func algorithms[T ~string]() []T {
	return []T{oidc.RS256, oidc.RS384, oidc.RS512, oidc.ES256, oidc.ES384, oidc.ES512, oidc.PS256, oidc.PS384, oidc.PS512, oidc.EdDSA}
}

// keySet is an immutable snapshot of the provider's signing keys.
type keySet struct {
	keys    []jose.JSONWebKey
	expires time.Time
	// stale is set if the last attempt to refresh the keys failed.
	stale bool
}

// keyCache holds the provider's signing keys and refreshes them when a login finds them expired. The go-oidc
// library's own cache is not used because it refreshes only on seeing an unknown key, so it would trust a
// withdrawn key until the broker restarts.
type keyCache struct {
	client *client
	clock  func() time.Time
	log    *slog.Logger
	limit  *rate.Limiter

	set      atomic.Pointer[keySet] // nil until the first fetch succeeds
	fetching singleflight.Group
	// keysURL is the URL of the provider's key set, or empty if it must be discovered first. It needs no lock,
	// because only one fetch runs at a time and nothing else uses it.
	keysURL string
}

func newKeyCache(c *client, clock func() time.Time, log *slog.Logger) *keyCache {
	return &keyCache{client: c, clock: clock, log: log, limit: rate.NewLimiter(fetchesPerSecond, fetchBurst)}
}

// current returns the keys to verify with. It waits for expired keys to be refreshed. Once a refresh has failed,
// retries run in the background, so that a provider that hangs does not delay every login.
func (c *keyCache) current(ctx context.Context) (*keySet, error) {
	set := c.set.Load()
	switch {
	case set == nil:
		return c.refresh(ctx)
	case c.clock().Before(set.expires):
	case set.stale:
		c.fetching.DoChan("", c.update) // finishes within fetchTimeout
	default:
		if fresh, err := c.refresh(ctx); err == nil {
			return fresh, nil
		}
	}
	return set, nil
}

// refresh fetches the keys. Concurrent callers share one fetch.
func (c *keyCache) refresh(ctx context.Context) (*keySet, error) {
	select {
	case res := <-c.fetching.DoChan("", c.update):
		return c.set.Load(), res.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

var errRateLimited = errors.New("key refresh is rate limited: the identity provider was queried recently")

// update replaces the cached keys, or marks expired ones as stale if the fetch fails.
func (c *keyCache) update() (any, error) {
	if !c.limit.AllowN(c.clock(), 1) {
		return nil, errRateLimited
	}
	set, err := c.fetch()
	if err == nil {
		c.set.Store(set)
		return nil, nil
	}
	c.keysURL = "" // the key set may have moved
	if old, now := c.set.Load(), c.clock(); old != nil && !now.Before(old.expires) {
		c.set.Store(&keySet{keys: old.keys, expires: now.Add(retryInterval), stale: true})
		c.log.Warn("cannot refresh the keys of the identity provider; the cached keys stay in use", "err", err)
	}
	return nil, err
}

func (c *keyCache) fetch() (_ *keySet, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	if c.keysURL == "" {
		if c.keysURL, err = c.client.discover(ctx); err != nil {
			return nil, err
		}
	}
	var doc struct {
		Keys []json.RawMessage `json:"keys"`
	}
	header, err := c.client.get(ctx, c.keysURL, &doc)
	if err != nil {
		return nil, err
	}
	if doc.Keys == nil {
		return nil, fmt.Errorf("GET %s: the document is not a key set", c.keysURL)
	}
	set := &keySet{expires: c.clock().Add(cacheLifetime(header))}
	for _, raw := range doc.Keys {
		// Keys of unknown types are skipped, as RFC 7517, section 5 recommends.
		if key := (jose.JSONWebKey{}); key.UnmarshalJSON(raw) == nil {
			set.keys = append(set.keys, key)
		}
	}
	return set, nil
}

// cacheLifetime returns how long the keys of a response may be used without a refresh.
func cacheLifetime(h http.Header) time.Duration {
	lifetime := maxKeyAge
	for directive := range strings.SplitSeq(strings.ToLower(strings.Join(h.Values("Cache-Control"), ",")), ",") {
		switch name, value, _ := strings.Cut(strings.TrimSpace(directive), "="); name {
		case "no-cache", "no-store":
			return minKeyAge
		case "max-age":
			if seconds, err := strconv.ParseUint(strings.Trim(value, `"`), 10, 32); err == nil {
				lifetime = min(lifetime, time.Duration(seconds)*time.Second)
			}
		}
	}
	return max(lifetime, minKeyAge)
}

// verify returns the payload of a token if one of the keys signed it.
func (s *keySet) verify(token *jose.JSONWebSignature) ([]byte, error) {
	id := token.Signatures[0].Header.KeyID
	for i := range s.keys {
		if id != "" && s.keys[i].KeyID != id {
			continue
		}
		if payload, err := token.Verify(&s.keys[i]); err == nil {
			return payload, nil
		}
	}
	return nil, fmt.Errorf("no key that the provider publishes matches the signature (key ID %.64q)", id)
}

// signatureCheck verifies the signature of a single token against the cached signing keys. It implements
// oidc.KeySet.
type signatureCheck struct {
	cache *keyCache
	keys  *keySet
	// fetchErr is set if no cached key matched the token and refreshing the keys failed. It is recorded here
	// because the go-oidc library does not preserve error types.
	fetchErr error
}

// VerifySignature returns the payload of a token. If no cached key matches, it refreshes the keys and tries again.
func (c *signatureCheck) VerifySignature(ctx context.Context, text string) ([]byte, error) {
	token, err := jose.ParseSignedCompact(text, algorithms[jose.SignatureAlgorithm]())
	if err != nil {
		return nil, err
	}
	if payload, err := c.keys.verify(token); err == nil {
		return payload, nil
	}
	if c.keys, c.fetchErr = c.cache.refresh(ctx); c.fetchErr != nil {
		return nil, c.fetchErr
	}
	return c.keys.verify(token)
}
