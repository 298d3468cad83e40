package acl

import (
	"slices"
	"strings"
)

// VisiblePrefixes returns prefixes of full topic names, such that every topic of the principal's own tenant that it can
// see has one of them. A listing uses them to skip topics. It must still call CanSee for the others.
func (w *Principal) VisiblePrefixes() (prefixes []string) {
	for _, g := range w.grants {
		if g.allNamespaces {
			return []string{""}
		}
		pattern := strings.TrimSuffix(g.pattern, "*")
		if !strings.Contains(pattern, "/") {
			pattern = defaultNamespace + pattern
		}
		prefixes = append(prefixes, w.Tenant+"/"+pattern)
	}
	if w.Admin {
		return []string{""}
	}
	return prefixes
}

// Owns reports whether the named topic belongs to the principal's tenant.
func (w *Principal) Owns(name string) bool {
	_, own := relativeToTenant(w.Tenant, name)
	return own
}

// AllowsWholeTenant reports whether the principal has a right on every topic of its tenant, whatever its name.
func (w *Principal) AllowsWholeTenant(right Rights) bool {
	return w.Admin || slices.ContainsFunc(w.grants, func(g grant) bool { return g.allNamespaces && g.rights&right != 0 })
}

// AllowsSome reports whether the principal has a right on any name within its tenant.
func (w *Principal) AllowsSome(right Rights) bool {
	return w.Admin || slices.ContainsFunc(w.grants, func(g grant) bool { return g.rights&right != 0 })
}
