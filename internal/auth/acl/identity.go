package acl

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/status"
)

// Built-in roles.
const (
	RoleAdmin   = "admin"
	RoleMonitor = "monitor"
	// RoleBackup may take backups. Earlier releases allowed a user-defined role of this name, see Identity.Backup.
	RoleBackup = "backup"
)

// Limits of an identity.
const (
	MaxName   = 200
	MaxRules  = 100
	MaxTokens = 10
)

// Identity is the stored definition of a user or service. The type also represents a role, whose rules apply to
// all its members, and a tenant, which has only a quota and shares.
type Identity struct {
	Rules []Rule
	Roles []string
	// Backup is set if the name "backup" in Roles refers to the built-in backup role. Otherwise it refers to a
	// user-defined role of that name, which earlier releases allowed. This keeps an upgrade from letting an
	// existing identity read the data of all tenants.
	Backup bool
	// Tokens holds the login tokens. There can be several, so that they can be rotated without downtime.
	Tokens []Token
	// External allows authentication by a client certificate or an identity provider's token.
	External bool
	// Tenant is empty for the default tenant.
	Tenant string
	Quota  Quota
	// TenantAdmin makes the identity an administrator of its tenant, with all rights on the tenant's topics.
	TenantAdmin bool
	// Shares holds a tenant's rules that let other tenants read its topics.
	Shares []TopicShare
}

// Token is the stored metadata of a login token. The secret itself is never stored.
type Token struct {
	Hash Hash
	// Verifier checks SCRAM logins. It is empty if an earlier release has stored the token, until that is next presented.
	Verifier string
	Created  time.Time
	// Expires is zero if the token never expires.
	Expires time.Time
	// Used is the time of the last login, accurate to a day, or zero if the token has never been used.
	Used time.Time
}

// CheckName returns an error if name is not a valid name for an identity or role.
func CheckName(name string) error {
	if name == "" || len(name) > MaxName || !isWord(name, "._-:@/+") {
		return status.New(status.InvalidArgument, "invalid identity name %q: must be 1 to %d letters, digits or . _ - : @ / +", name, MaxName)
	}
	return nil
}

// Check returns an error if i has too many rules, roles, tokens or shares.
func (i *Identity) Check() error {
	switch {
	case len(i.Rules) > MaxRules:
		return status.New(status.LimitReached, "%d rules exceed the limit of %d: use a prefix such as orders.* to cover several topics with one rule", len(i.Rules), MaxRules)
	case len(i.Roles) > MaxRules:
		return status.New(status.LimitReached, "%d roles exceed the limit of %d", len(i.Roles), MaxRules)
	case len(i.Tokens) > MaxTokens:
		return status.New(status.LimitReached, "%d tokens exceed the limit of %d: revoke unused tokens", len(i.Tokens), MaxTokens)
	case len(i.Shares) > MaxShares:
		return status.New(status.LimitReached, "%d shares exceed the limit of %d: use a prefix such as orders.* to share several topics at once", len(i.Shares), MaxShares)
	}
	return nil
}

// CheckScope returns an error if the identity has roles that extend beyond its tenant, or is an administrator
// with a quota. Do not call it for an Identity that represents a role, because a role has no tenant.
func (i *Identity) CheckScope() error {
	tenant := cmp.Or(i.Tenant, DefaultTenant)
	admin := slices.Contains(i.Roles, RoleAdmin)
	switch {
	case i.Tenant != "" && (admin || slices.Contains(i.Roles, RoleMonitor)):
		return status.New(status.InvalidArgument, "the roles admin and monitor span all tenants: to grant all permissions in one tenant, use --allow 'write,share,manage:*'")
	case i.Tenant != "" && i.Backup:
		return status.New(status.InvalidArgument, "the role backup reads all tenants, so an identity of the tenant %s cannot have it", tenant)
	case i.TenantAdmin && i.Tenant == "":
		return status.New(status.InvalidArgument, "the default tenant has no administrators of its own: pass --tenant, or use --role admin")
	case i.TenantAdmin && i.Quota != Quota{}:
		return status.New(status.InvalidArgument, "a tenant's administrator cannot have a quota, because it could remove it: set the tenant's quota instead")
	case admin && i.Quota != Quota{}:
		return status.New(status.InvalidArgument, "an administrator cannot have a quota, because it could lock everyone out")
	}
	return nil
}

// Version returns the lowest version of the stored format that can represent i. Version 2 adds tenants,
// namespaces and quotas. Version 3 adds the built-in backup role. Version 4 adds tenant administrators and shares.
// Version 5 adds the right Script.
func (i *Identity) Version() int {
	if slices.ContainsFunc(i.Rules, Rule.GrantsScript) {
		return 5
	}
	if i.TenantAdmin || len(i.Shares) > 0 {
		return 4
	}
	if i.Backup {
		return 3
	}
	if i.Tenant != "" || i.Quota != (Quota{}) || slices.ContainsFunc(i.Rules, func(r Rule) bool { return strings.Contains(r.Topic, "/") }) {
		return 2
	}
	return 1
}

// Valid returns the token with the hash h, if there is one and it has not expired.
func (i *Identity) Valid(h Hash, now time.Time) (*Token, bool) {
	found := -1
	for n := range i.Tokens {
		if i.Tokens[n].Hash.equal(h) {
			found = n
		}
	}
	if found < 0 || i.Tokens[found].Expired(now) {
		return nil, false
	}
	return &i.Tokens[found], true
}

// Expired reports whether the token has expired at now.
func (t *Token) Expired(now time.Time) bool { return !t.Expires.IsZero() && !now.Before(t.Expires) }

// storedIdentity is the JSON form of an Identity in the catalog.
type storedIdentity struct {
	Version     int               `json:"v"`
	Rules       []string          `json:"allow,omitempty"`
	Roles       []string          `json:"roles,omitempty"`
	Tokens      []storedToken     `json:"tokens,omitempty"`
	External    bool              `json:"external,omitempty"`
	Tenant      string            `json:"tenant,omitempty"`
	Quota       map[string]uint64 `json:"quota,omitempty"`
	Backup      bool              `json:"backup,omitempty"`
	TenantAdmin bool              `json:"tenant_admin,omitempty"`
	Shares      []TopicShare      `json:"shares,omitempty"`
}

type storedToken struct {
	// Hash has the hexadecimal hash, and then any verifier after a space. Earlier releases ignore what follows the hash, whereas
	// another field would lock the identity out of their nodes.
	Hash    string `json:"sha256"`
	Created int64  `json:"created"`
	Expires int64  `json:"expires,omitempty"`
	Used    int64  `json:"used,omitempty"`
}

// Encode returns the stored form of i.
func (i *Identity) Encode() []byte {
	s := storedIdentity{
		Version: i.Version(), Roles: i.Roles, External: i.External, Tenant: i.Tenant, Quota: i.Quota.Values(), Backup: i.Backup,
		TenantAdmin: i.TenantAdmin, Shares: i.Shares,
	}
	for _, r := range i.Rules {
		s.Rules = append(s.Rules, r.String())
	}
	for _, t := range i.Tokens {
		one := storedToken{Hash: hex.EncodeToString(t.Hash[:]), Created: t.Created.Unix()}
		if t.Verifier != "" {
			one.Hash += " " + t.Verifier
		}
		if !t.Expires.IsZero() {
			one.Expires = t.Expires.Unix()
		}
		if !t.Used.IsZero() {
			one.Used = t.Used.Unix()
		}
		s.Tokens = append(s.Tokens, one)
	}
	b, _ := json.Marshal(s) // cannot fail for this type
	return b
}

// Decode parses and validates the output of Encode.
func Decode(b []byte) (*Identity, error) {
	var s storedIdentity
	in := json.NewDecoder(bytes.NewReader(b))
	in.DisallowUnknownFields()
	if err := in.Decode(&s); err != nil {
		return nil, fmt.Errorf("decode stored identity: %w", err)
	}
	if s.Version < 1 || s.Version > 5 {
		return nil, status.New(status.DataNewer, "stored identity has version %d, but this program supports versions 1 to 5", s.Version)
	}
	quota, err := Quota{}.With(s.Quota)
	if err != nil {
		return nil, err
	}
	i := &Identity{Roles: s.Roles, External: s.External, Tenant: s.Tenant, Quota: quota, Backup: s.Backup, TenantAdmin: s.TenantAdmin, Shares: s.Shares}
	for _, share := range s.Shares {
		if valid, err := NewShare(DefaultTenant, share.Topic, share.Reader); err != nil || valid != share {
			return nil, fmt.Errorf("stored tenant has an invalid share of %q with %q", share.Topic, share.Reader)
		}
	}
	for _, text := range s.Rules {
		r, err := ParseRule(text)
		if err != nil {
			return nil, err
		}
		i.Rules = append(i.Rules, r)
	}
	for _, t := range s.Tokens {
		one := Token{Created: time.Unix(t.Created, 0)}
		if n, err := hex.Decode(one.Hash[:], []byte(t.Hash[:min(len(t.Hash), 2*len(one.Hash))])); err != nil || n != len(one.Hash) {
			return nil, errors.New("stored identity has an invalid token hash")
		}
		_, one.Verifier, _ = strings.Cut(t.Hash, " ")
		if t.Expires != 0 {
			one.Expires = time.Unix(t.Expires, 0)
		}
		if t.Used != 0 {
			one.Used = time.Unix(t.Used, 0)
		}
		i.Tokens = append(i.Tokens, one)
	}
	return i, i.Check()
}

// Principal computes the effective permissions of the identity with the given name. role looks up a
// user-defined role, and returns nil if there is none.
func (i *Identity) Principal(name string, role func(string) *Identity) *Principal {
	w := &Principal{
		Name: name, Tenant: cmp.Or(i.Tenant, DefaultTenant),
		Admin: slices.Contains(i.Roles, RoleAdmin), Monitor: slices.Contains(i.Roles, RoleMonitor), Backup: i.Backup,
		TenantAdmin: i.TenantAdmin,
	}
	if i.TenantAdmin {
		w.allow(Rule{Any, "*"}, "")
	}
	for _, r := range i.Rules {
		w.allow(r, "")
	}
	for _, name := range i.Roles {
		if name == RoleAdmin || name == RoleMonitor || name == RoleBackup && i.Backup {
			continue
		}
		if r := role(name); r != nil {
			for _, rule := range r.Rules {
				w.allow(rule, name)
			}
		}
	}
	w.compactPatterns()
	return w
}
