package acl

import (
	"strings"

	"github.com/quirelog/quire/status"
)

const (
	// TenantEntry is the name prefix of a tenant's catalog entry.
	TenantEntry = "tenant/"
	// DefaultTenant always exists. Identities belong to it unless they are assigned to another.
	DefaultTenant = "default"
	// defaultNamespace is the namespace of a short topic name.
	defaultNamespace = "default/"
)

// CheckTenant returns an error if name is not a valid tenant name.
func CheckTenant(name string) error {
	if !isPart(name) || name == "." || name == ".." || isInternalTopic(name) {
		return status.New(status.InvalidName, "invalid tenant name %q", name)
	}
	return nil
}

func isPart(text string) bool { return text != "" && len(text) <= maxPart && isWord(text, "._-") }

// Resolve converts a topic name as a client spells it to the name that the broker uses. A short name refers to
// the default namespace of w's tenant.
func (w *Principal) Resolve(topic string) string {
	if w.Tenant == DefaultTenant || topic == "" || strings.IndexByte(topic, '/') >= 0 {
		return topic
	}
	return w.Tenant + "/" + defaultNamespace + topic
}

// relativeToTenant strips the tenant from a name or pattern. It returns TOPIC for the default namespace and
// NAMESPACE/TOPIC otherwise, and false if the name belongs to another tenant.
func relativeToTenant(tenant, name string) (string, bool) {
	owner, rest, long := strings.Cut(name, "/")
	if !long {
		return name, true
	}
	return strings.TrimPrefix(rest, defaultNamespace), owner == tenant
}
