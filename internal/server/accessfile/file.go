// Package accessfile reads and writes the YAML file of `quire access export` and `quire access apply`, which lists
// tenants, roles and identities. The file never holds a token.
//
// The package checks only what the file itself can show. Package authz checks it against the cluster and applies it.
package accessfile

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/yamlfile"
	"github.com/quirelog/quire/status"
)

// MaxBytes limits the size of a file. Parsing can take a hundred times as much memory.
const MaxBytes = 2 << 20

// Kind is the kind of an Entry.
type Kind string

// The kinds of entries.
const (
	Tenant   Kind = "tenant"
	Role     Kind = "role"
	Identity Kind = "identity"
)

// section is a top-level key of the file, with the kind of its entries and their fields.
type section struct {
	key    string
	kind   Kind
	fields []string
}

var sections = []section{
	{"tenants", Tenant, []string{"quota", "shares", "allow-missing"}},
	{"roles", Role, []string{"allow"}},
	{"identities", Identity, []string{"tenant", "tenant-admin", "external", "roles", "allow", "quota", "allow-missing"}},
}

// Entry is one tenant, role or identity in an access file. Its Tokens and Backup fields are never written to
// the file.
type Entry struct {
	Kind Kind
	Name string
	// Line is the line of the name in the file, or 0 if the entry is not from a file.
	Line int
	// AllowMissing permits references to roles, shares and tenants that do not exist. They grant nothing. Without it,
	// such a reference is taken for a mistake.
	AllowMissing bool
	acl.Identity
}

// Facts returns the settings of e as sorted lines of text, for comparison. Two entries are equivalent if they
// return the same lines.
func (e *Entry) Facts() (facts []string) {
	add := func(field string, values ...string) {
		for _, value := range values {
			facts = append(facts, field+" "+value)
		}
	}
	if e.Tenant != "" {
		add("tenant", e.Tenant)
	}
	if e.TenantAdmin {
		facts = append(facts, "tenant-admin")
	}
	if e.External {
		facts = append(facts, "external")
	}
	add("role", e.Roles...)
	add("allow", e.rules()...)
	for name, limit := range e.Quota.Values() {
		add("quota", name+"="+formatLimit(name, limit))
	}
	for _, s := range e.Shares {
		add("share", s.Topic+" with "+s.Reader)
	}
	return sortedSet(facts)
}

func (e *Entry) rules() (texts []string) {
	for _, r := range e.Rules {
		texts = append(texts, r.String())
	}
	return texts
}

func sortedSet(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func formatLimit(name string, limit uint64) string {
	if name == acl.Storage.String() || strings.HasSuffix(name, "-bytes") {
		return catalog.FormatSize(limit)
	}
	return fmt.Sprint(limit)
}

// Explain adds the entry's line and name to an error about it, and keeps the error's code. It returns nil for nil.
func (e *Entry) Explain(err error) error {
	switch {
	case err == nil:
		return nil
	case e.Line == 0:
		return status.New(status.CodeOf(err), "cannot delete %s %s, which the file does not list: %s", e.Kind, e.Name, yamlfile.Message(err))
	}
	return status.New(status.CodeOf(err), "line %d: %s %s: %s", e.Line, e.Kind, acl.Redact(e.Name), yamlfile.Message(err))
}
