package authz

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/scram"
)

const (
	// tokenUseInterval is the minimum time between updates of a token's last-used time.
	tokenUseInterval = 24 * time.Hour
	// tokenUsePause is the pause between updates, which protects the catalog from a burst of logins. A dropped
	// update is retried on the next login.
	tokenUsePause = time.Second
)

// tokenUse is a login with a token.
type tokenUse struct {
	name string
	hash acl.Hash
	// secret is the token if the client has presented it. That is the only chance to derive the verifier that a token of an earlier
	// release lacks.
	secret string
}

// verifierRoom is the space that an entry must have left to gain a verifier.
const verifierRoom = 512

// dueUpdates reports whether a valid token needs its last-used time updated, and whether it can gain its verifier.
func (b *aclSnapshot) dueUpdates(use tokenUse, now time.Time) (used, verifier bool) {
	e := b.entries.get(identityPrefix + use.name)
	if e == nil {
		return false, false
	}
	t, ok := e.identity.Valid(use.hash, now)
	if !ok {
		return false, false
	}
	return now.Sub(t.Used) >= tokenUseInterval, t.Verifier == "" && use.secret != "" && len(e.source.Value)+verifierRoom <= catalog.MaxAccessValue
}

func (b *aclSnapshot) shouldRecordUse(use tokenUse, now time.Time) bool {
	used, verifier := b.dueUpdates(use, now)
	return used || verifier
}

func (g *Guard) queueTokenUse(use tokenUse, now time.Time) {
	if g.acl.Load().shouldRecordUse(use, now) {
		select {
		case g.used <- use:
		default: // queue is full; the next login tries again
		}
	}
}

// recordTokenUses stores the last-used times of tokens in the catalog, so that operators can find unused
// tokens, and their missing verifiers. It runs until ctx is canceled.
func (g *Guard) recordTokenUses(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case use := <-g.used:
			if g.acl.Load().shouldRecordUse(use, g.clock()) { // a token may be queued many times
				_ = g.recordTokenUse(ctx, use) // retried on the next login
				tasks.Pause(ctx, tokenUsePause)
			}
		}
	}
}

func (g *Guard) recordTokenUse(ctx context.Context, use tokenUse) error {
	return g.updateEntry(ctx, func(b *aclSnapshot) (catalog.Access, error) {
		now := g.clock()
		used, verifier := b.dueUpdates(use, now)
		if !used && !verifier {
			return catalog.Access{}, nil
		}
		next := *b.entries.get(identityPrefix + use.name).identity
		next.Tokens = slices.Clone(next.Tokens)
		t, _ := next.Valid(use.hash, now)
		if t.Used = now; verifier {
			t.Verifier = scram.NewVerifier(use.name, use.secret)
		}
		return catalog.Access{Name: identityPrefix + use.name, Value: next.Encode()}, nil
	})
}
