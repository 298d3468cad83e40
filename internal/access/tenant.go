package access

import (
	"strings"

	"github.com/quirelog/quire/status"
)

const (
	// TenantEntry begins the name under which the catalog keeps a tenant.
	TenantEntry = "tenant/"
	// DefaultTenant always exists. It has the identities that were given no other.
	DefaultTenant = "default"
	// defaultNamespace is that of a short name.
	defaultNamespace = "default/"
)

// CheckTenant refuses what no tenant can be called.
func CheckTenant(name string) error {
	if !isPart(name) || name == "." || name == ".." || internal(name) {
		return status.New(status.InvalidName, "%q is no name for a tenant", name)
	}
	return nil
}

func isPart(text string) bool { return text != "" && len(text) <= maxPart && isWord(text, "._-") }

// Resolve gives the name by which the broker knows a topic. A short name is in the default namespace of the
// identity's own tenant.
func (w *Who) Resolve(topic string) string {
	if w.Tenant == DefaultTenant || topic == "" || strings.IndexByte(topic, '/') >= 0 {
		return topic
	}
	return w.Tenant + "/" + defaultNamespace + topic
}

// within gives a name or a pattern relative to a tenant: TOPIC in its default namespace, else NAMESPACE/TOPIC. It is
// false for one of another tenant.
func within(tenant, name string) (string, bool) {
	owner, rest, long := strings.Cut(name, "/")
	if !long {
		return name, true
	}
	return strings.TrimPrefix(rest, defaultNamespace), owner == tenant
}
