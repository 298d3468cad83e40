package kafkatxns

import (
	"crypto/sha256"

	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// The first byte of a key; see internal/state/kafkatxn/FORMAT.md. Keys are held in memory, so they have digests in place of
// the names that clients choose.
const (
	entryKind      = 'e'
	unfinishedKind = 'u'
)

// tenantPrefix returns the common prefix of a tenant's entries, or of all entries if tenant is empty.
func tenantPrefix(tenant string) []byte {
	if tenant == "" {
		return []byte{entryKind}
	}
	return []byte(string(entryKind) + tenant + "/")
}

// idPrefix returns the common prefix of the entries that a tenant's identities have for one ID.
func idPrefix(tenant, id string) []byte {
	digest := sha256.Sum256([]byte(id))
	return append(tenantPrefix(tenant), digest[:8]...)
}

func keyOf(n kafkatxn.Name) []byte {
	digest := sha256.Sum256([]byte(n.Identity + "\x00" + n.ID))
	return append(idPrefix(n.Tenant, n.ID), digest[:16]...)
}

func withKind(kind byte, key []byte) []byte { return append([]byte{kind}, key[1:]...) }
