package access

import (
	"bytes"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// isRevocation reports whether storing next only deletes an identity, a role or some of an identity's tokens.
func isRevocation(entries catalog.AccessList, next catalog.Access) bool {
	old := entries.Get(next.Name)
	if old == nil || !strings.HasPrefix(next.Name, acl.IdentityEntry) && !strings.HasPrefix(next.Name, acl.RoleEntry) {
		return false
	}
	if len(next.Value) == 0 {
		return true
	}
	before, badOld := acl.Decode(old.Value)
	after, badNext := acl.Decode(next.Value)
	if badOld != nil || badNext != nil {
		return false
	}
	before.Tokens = slices.DeleteFunc(before.Tokens, func(t acl.Token) bool {
		return !slices.ContainsFunc(after.Tokens, func(kept acl.Token) bool { return kept.Hash == t.Hash })
	})
	return bytes.Equal(before.Encode(), next.Value)
}
