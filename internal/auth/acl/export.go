package acl

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/quirelog/quire/status"
)

// Prefixes of the names of catalog entries. See also TenantEntry.
const (
	IdentityEntry = "identity/"
	RoleEntry     = "role/"
)

// exportPageBytes is the approximate size of one page of exported access control entries. It keeps the response
// well below the protocol's maximum frame size.
const exportPageBytes = 1 << 20

// Entry is a catalog entry: a tenant, a role, an identity, or a secret such as the certificate authority.
type Entry struct {
	Name  string `json:"name"`
	Value []byte `json:"value"`
}

// ExportPage is one page of an export of the access control entries. Its secrets are encrypted or omitted, so
// it is safe to store outside the cluster.
type ExportPage struct {
	// Public holds the entries that contain no secrets: the tenants, the roles, and the identities without
	// their tokens.
	Public []Entry `json:"public,omitempty"`
	// KeyID identifies the backup key that the Encrypted field was encrypted with. Both fields are empty if the
	// cluster has no backup key.
	KeyID string `json:"key_id,omitempty"`
	// Encrypted is the ciphertext of the page's complete entries, including the secrets that the Public field
	// omits.
	Encrypted []byte `json:"encrypted,omitempty"`
}

// secretPage is the plaintext of ExportPage.Encrypted. After and Next link the pages, so that a restore notices a page
// that was removed or moved.
type secretPage struct {
	After   string  `json:"after"`
	Next    string  `json:"next"`
	Entries []Entry `json:"entries"`
}

// ExportAfter returns one page of exported access control entries, starting after the given name. It also
// returns the name to pass for the next page, which is empty after the last page. The entries must be sorted by
// name. Secrets are encrypted with the backup key that is stored in one of the entries, and are omitted if
// there is no such entry. The caller cannot choose the key.
func ExportAfter(entries []Entry, after string, nonce Nonce) (page ExportPage, next string, err error) {
	secret, size := secretPage{After: after}, 0
	for _, e := range entries {
		if e.Name <= after {
			continue
		}
		if size >= exportPageBytes {
			secret.Next = secret.Entries[len(secret.Entries)-1].Name
			break
		}
		secret.Entries = append(secret.Entries, e)
		size += len(e.Name) + len(e.Value)
	}
	if page.Public, err = withoutSecrets(secret.Entries); err != nil {
		return ExportPage{}, "", err
	}
	i := slices.IndexFunc(entries, func(e Entry) bool { return e.Name == BackupKeyEntry })
	if i < 0 {
		return page, secret.Next, nil
	}
	key, err := ParseBackupKey(entries[i].Value)
	if err != nil {
		return ExportPage{}, "", err
	}
	plaintext, err := json.Marshal(secret)
	if err != nil {
		return ExportPage{}, "", err
	}
	page.KeyID = key.ID()
	page.Encrypted, err = key.encrypt(nonce, plaintext)
	return page, secret.Next, err
}

// withoutSecrets returns the tenants, roles and identities, without tokens. Every other kind of entry counts as a
// secret, so a kind that is added later cannot leak by default.
func withoutSecrets(entries []Entry) (public []Entry, err error) {
	for _, e := range entries {
		if !slices.ContainsFunc([]string{TenantEntry, RoleEntry, IdentityEntry}, e.hasPrefix) {
			continue
		}
		identity, err := Decode(e.Value)
		if err != nil {
			return nil, status.New(status.DataNewer, "cannot read the entry %q: %w", e.Name, err)
		}
		identity.Tokens = nil
		public = append(public, Entry{e.Name, identity.Encode()})
	}
	return public, nil
}

func (e Entry) hasPrefix(prefix string) bool { return strings.HasPrefix(e.Name, prefix) }

// Export is the access configuration of a cluster as a backup stores it.
type Export struct {
	Pages []ExportPage `json:"pages"`
}

// KeyID returns the ID of the key that the secrets are encrypted with, or "" if the export has no secrets.
func (x *Export) KeyID() string {
	if x == nil || len(x.Pages) == 0 {
		return ""
	}
	return x.Pages[0].KeyID
}

// Public returns the tenants, roles and identities from the unencrypted part of the export. Anyone could have
// edited that part, so any login tokens or certificate authorities found in it are dropped.
func (x *Export) Public() ([]Entry, error) {
	var entries []Entry
	for _, page := range x.Pages {
		entries = append(entries, page.Public...)
	}
	return withoutSecrets(entries)
}

// Decrypt returns all entries, including the secrets. It uses only the authenticated part of each page.
func (x *Export) Decrypt(key *BackupKey) ([]Entry, error) {
	if id := x.KeyID(); id != key.ID() {
		return nil, status.New(status.InvalidArgument, "wrong backup key: the secrets are encrypted with key %s, and the supplied key is %s", id, key.ID())
	}
	var entries []Entry
	after := ""
	for i, page := range x.Pages {
		var secret secretPage
		plaintext, err := key.decrypt(page.Encrypted)
		if err == nil {
			err = json.Unmarshal(plaintext, &secret)
		}
		if err != nil {
			return nil, status.New(status.DataCorrupt, "the encrypted secrets were altered: %w", err)
		}
		if last := i == len(x.Pages)-1; secret.After != after || last != (secret.Next == "") {
			return nil, status.New(status.DataCorrupt, "the encrypted secrets were altered: a page is missing or out of order")
		}
		entries, after = append(entries, secret.Entries...), secret.Next
	}
	return entries, nil
}
