package authz

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// tokenUseInterval is the minimum time between updates of a token's last-used time.
	tokenUseInterval = 24 * time.Hour
	// tokenUsePause is the pause between updates, which protects the catalog from a burst of logins. A dropped
	// update is retried on the next login.
	tokenUsePause = time.Second
)

// shouldRecordUse reports whether the token is valid and its last-used time is due for an update.
func (b *aclSnapshot) shouldRecordUse(name string, token acl.Hash, now time.Time) bool {
	e := b.entries.get(identityPrefix + name)
	if e == nil {
		return false
	}
	t, ok := e.identity.Valid(token, now)
	return ok && now.Sub(t.Used) >= tokenUseInterval
}

// recordTokenUses stores the last-used times of tokens in the catalog, so that operators can find unused
// tokens. It runs until ctx is canceled.
func (g *Guard) recordTokenUses(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case s := <-g.used:
			_ = g.recordTokenUse(ctx, s.name, *s.token) // retried on the next login
		}
		tasks.Pause(ctx, tokenUsePause)
	}
}

func (g *Guard) recordTokenUse(ctx context.Context, name string, token acl.Hash) error {
	return g.updateEntry(ctx, func(b *aclSnapshot) (catalog.Access, error) {
		now := g.clock()
		if !b.shouldRecordUse(name, token, now) {
			return catalog.Access{}, nil
		}
		next := *b.entries.get(identityPrefix + name).identity
		next.Tokens = slices.Clone(next.Tokens)
		for i := range next.Tokens {
			if next.Tokens[i].Hash == token {
				next.Tokens[i].Used = now
			}
		}
		return catalog.Access{Name: identityPrefix + name, Value: next.Encode()}, nil
	})
}
