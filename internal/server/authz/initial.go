package authz

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// InitialAccess holds credentials that an operator generated before the cluster existed. All fields are optional.
type InitialAccess struct {
	Authority *tlsconf.Authority
	// Admin, Monitor and Backup are logins of the form NAME.TOKEN for the built-in roles.
	Admin, Monitor, Backup string
}

// ApplyInitial stores the operator's certificate authority if the cluster has none, and the operator's logins
// if the cluster has no administrator. It changes nothing afterwards, so a restart does not bring back a
// revoked token. The administrator is stored last, which lets any node complete an interrupted call. It must be
// called before Bootstrap.
//
// The result lists the supplied values that the cluster does not use: "CA" for the certificate authority, or
// the role of a login.
func (g *Guard) ApplyInitial(ctx context.Context, initial InitialAccess) (unused []string, err error) {
	if initial.Authority != nil {
		err = g.updateEntry(ctx, func(b *aclSnapshot) (catalog.Access, error) {
			if b.authority != nil {
				return catalog.Access{}, nil
			}
			value, err := initial.Authority.Encode()
			return catalog.Access{Name: authorityEntry, Value: value}, err
		})
		if err != nil {
			return nil, err
		}
		if !g.Authorities().Has(initial.Authority.Pin()) {
			unused = append(unused, "CA")
		}
	}
	for _, l := range []struct{ role, login string }{
		{acl.RoleMonitor, initial.Monitor}, {acl.RoleBackup, initial.Backup}, {acl.RoleAdmin, initial.Admin},
	} {
		if l.login == "" {
			continue
		}
		valid, err := g.addInitialLogin(ctx, l.role, l.login)
		if err != nil {
			return nil, err
		}
		if !valid {
			unused = append(unused, l.role)
		}
	}
	return unused, nil
}

// addInitialLogin stores a login with a built-in role if the cluster has no administrator, and reports whether the
// login is valid afterwards. The identity may exist already, as after a restore without the backup key.
func (g *Guard) addInitialLogin(ctx context.Context, role, login string) (valid bool, err error) {
	name, token, err := acl.ParseCredential(login)
	if err != nil {
		return false, err
	}
	hash := acl.HashOf(token)
	err = g.updateEntry(ctx, func(b *aclSnapshot) (catalog.Access, error) {
		_, _, err := b.authenticate(name, &hash, g.clock())
		if valid = err == nil; valid || b.admins()+len(b.unreadable) > 0 {
			return catalog.Access{}, nil
		}
		next := acl.Identity{Roles: []string{role}, Backup: b.grantsBackup([]string{role})}
		if e := b.entries.get(identityPrefix + name); e != nil {
			if next = *e.identity; !slices.Contains(next.Roles, role) {
				return catalog.Access{}, status.New(status.UsageError,
					"identity %s already exists but lacks the role %s: put another identity's name in the file that %[2]s-token-file names", name, role)
			}
		}
		next.Tokens = append(slices.Clone(next.Tokens), g.storedToken(name, token))
		valid = true
		return encodeEntry(identityPrefix+name, &next)
	})
	return valid, err
}
