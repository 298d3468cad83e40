package acl

import "strings"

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
