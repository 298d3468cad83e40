package catalog

import (
	"cmp"
	"strings"

	"github.com/quirelog/quire/status"
)

// Limits and fixed names.
const (
	// MaxNamePart is the maximum length in bytes of a tenant, namespace or topic name.
	MaxNamePart = 249
	// DefaultTenant and DefaultNamespace are assumed for a topic name that specifies neither.
	DefaultTenant    = "default"
	DefaultNamespace = "default"
	// reserved is the name prefix of internal topics.
	reserved = "_quire"
)

// Name is the full name of a topic.
type Name struct {
	Tenant, Namespace, Topic string
}

// ParseName parses the name of a user topic, either in full ("default/default/orders") or in short form
// ("orders"). An error is a *status.Error with code status.InvalidName that identifies the invalid part and the
// reason.
func ParseName(s string) (Name, error) {
	n, err := ParseInternalName(s)
	if err != nil {
		return Name{}, err
	}
	for _, p := range n.parts() {
		if strings.HasPrefix(p.text, reserved) {
			return Name{}, status.New(status.InvalidName, "%s name %s starts with %s, which is reserved for internal topics",
				p.what, quote(p.text), reserved)
		}
	}
	return n, nil
}

// ParseInternalName is like ParseName but also accepts the reserved prefix _quire.
func ParseInternalName(s string) (Name, error) {
	if s == "" {
		return Name{}, status.New(status.InvalidName, "the topic name is empty")
	}
	var n Name
	switch parts := strings.SplitN(s, "/", 4); len(parts) {
	case 1:
		n = Name{DefaultTenant, DefaultNamespace, s}
	case 3:
		n = Name{parts[0], parts[1], parts[2]}
	default:
		return Name{}, status.New(status.InvalidName,
			"topic name %s must be NAME or TENANT/NAMESPACE/NAME", quote(s))
	}
	if err := n.check(); err != nil {
		return Name{}, err
	}
	return n, nil
}

// String returns the full name, tenant/namespace/topic.
func (n Name) String() string { return n.Tenant + "/" + n.Namespace + "/" + n.Topic }

// Short returns the name for display, omitting the tenant and namespace if both are the default.
func (n Name) Short() string {
	if n.InDefault() {
		return n.Topic
	}
	return n.String()
}

// InDefault reports whether both the tenant and the namespace are the default.
func (n Name) InDefault() bool { return n.Tenant == DefaultTenant && n.Namespace == DefaultNamespace }

// IsInternal reports whether any part of the name has the prefix reserved for internal topics.
func (n Name) IsInternal() bool {
	for _, p := range n.parts() {
		if strings.HasPrefix(p.text, reserved) {
			return true
		}
	}
	return false
}

// Compare orders names bytewise by tenant, then namespace, then topic.
func (n Name) Compare(m Name) int {
	return cmp.Or(
		strings.Compare(n.Tenant, m.Tenant),
		strings.Compare(n.Namespace, m.Namespace),
		strings.Compare(n.Topic, m.Topic),
	)
}

type namePart struct{ what, text string }

func (n Name) parts() [3]namePart {
	return [3]namePart{{"tenant", n.Tenant}, {"namespace", n.Namespace}, {"topic", n.Topic}}
}

func (n Name) check() error {
	for _, p := range n.parts() {
		if err := p.check(); err != nil {
			return err
		}
	}
	return nil
}

func (p namePart) check() error {
	switch {
	case p.text == "":
		return status.New(status.InvalidName, "the %s name is empty", p.what)
	case len(p.text) > MaxNamePart:
		return status.New(status.InvalidName, "%s name %s has %d bytes, maximum is %d",
			p.what, quote(p.text), len(p.text), MaxNamePart)
	case p.text == "." || p.text == "..":
		return status.New(status.InvalidName, "%s name %s is not allowed", p.what, quote(p.text))
	}
	for i, r := range p.text {
		if !allowed(r) {
			return status.New(status.InvalidName, "%s name %s has invalid character %q at byte %d: use only a-z A-Z 0-9 . _ -",
				p.what, quote(p.text), r, i)
		}
	}
	return nil
}

func allowed(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '.' || r == '_' || r == '-'
}
