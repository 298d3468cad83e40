package authz

import (
	"context"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// Authorities returns the cluster's certificate authorities, as this node knows them.
func (g *Guard) Authorities() tlsconf.Authorities {
	a, _ := g.certs.Authorities()
	return a
}

// StandbyClients returns the addresses of this node's clients that rely on the standby certificate authority.
func (g *Guard) StandbyClients() []string { return g.certs.StandbyClients() }

// Sync waits until this node uses all changes that were made before the call.
func (g *Guard) Sync(ctx context.Context) error {
	err := g.catalog.SyncCatalog(ctx)
	g.reload()
	return err
}

// ChangeAuthorities stores the certificate authorities that change computes from the current ones. After a conflict, it
// calls change again.
func (g *Guard) ChangeAuthorities(ctx context.Context, change func(tlsconf.Authorities) (tlsconf.Authorities, error)) error {
	return g.updateEntry(ctx, func(b *aclSnapshot) (catalog.Access, error) {
		next, err := change(b.authorities)
		if err != nil || next.ID() == b.authorities.ID() {
			return catalog.Access{}, err
		}
		value, err := next.Encode()
		return catalog.Access{Name: authorityEntry, Value: value}, err
	})
}

var errNoAuthority = status.New(status.Unavailable, "this node has not loaded the cluster's certificate authority yet")

// signingKey returns the key with which all nodes sign for a purpose.
func (b *aclSnapshot) signingKey(purpose string) ([]byte, error) {
	if b.authority == nil {
		return nil, errNoAuthority
	}
	return b.authority.DeriveKey(purpose)
}

// verifySigned calls verify with the key of each valid certificate authority until it succeeds, and records that
// authority in the session. Read tokens and cookies therefore last until their authority is withdrawn.
func (s *Session) verifySigned(b *aclSnapshot, purpose string, verify func(key []byte) error) error {
	var failure error = errNoAuthority
	for i, a := range b.authorities.All() {
		key, err := a.DeriveKey(purpose)
		if err != nil {
			return err
		}
		if err = verify(key); err == nil {
			s.signer = a.Pin()
			return nil
		} else if i == 0 {
			failure = err
		}
	}
	return failure
}

// trustsSigner reports whether the authority that signed the session's credentials, if any did, is still valid.
func (b *aclSnapshot) trustsSigner(s *Session) bool {
	return s.signer == "" || b.authorities.Has(s.signer)
}
