// Package acl implements the authorization model. It has no clock, locks or I/O, and is consulted on every
// request.
//
// An identity has rules, both its own and those of its roles. A rule grants some of the rights read, write,
// share, manage and script on one topic, or on all topics with a name prefix. Anything that no rule allows is denied.
// An identity belongs to one tenant, and can read the topics of another only through a TopicShare.
package acl

import (
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/status"
)

// Rights is a set of permissions on a topic.
type Rights uint8

// The individual rights.
const (
	// Read allows fetching records, subscribing, and reading keys.
	Read Rights = 1 << iota
	// Write allows appending records and changing keys.
	Write
	// Share allows consuming from queues and as a member of a group. It implies Read.
	Share
	// Manage allows creating, altering and deleting the topic, its groups and its queues.
	Manage
	// Script allows running Redis scripts. It is granted on the topic that stores the tenant's Redis strings. No quota
	// limits the CPU time of scripts, so a tenant's administrator does not have this right implicitly.
	Script

	// Any is the set of all rights except Script. A tenant's administrator has these rights implicitly.
	Any = Read | Write | Share | Manage
)

var rightNames = []struct {
	right Rights
	name  string
}{{Read, "read"}, {Write, "write"}, {Share, "share"}, {Manage, "manage"}, {Script, "script"}}

// String returns the rights in the format that ParseRights accepts.
func (r Rights) String() string {
	var names []string
	for _, n := range rightNames {
		if r&n.right != 0 {
			names = append(names, n.name)
		}
	}
	return strings.Join(names, ",")
}

// Action describes the use of r on an object, to complete the sentence "X does not have permission to".
func (r Rights) Action(object string) string {
	if r == Share { // "share topic" would suggest sharing it with another tenant
		return "use the groups and queues of " + object + ", which needs the permission share"
	}
	return r.String() + " " + object
}

// ParseRights parses a comma-separated list of rights.
func ParseRights(text string) (Rights, error) {
	var all Rights
	for name := range strings.SplitSeq(text, ",") {
		i := slices.IndexFunc(rightNames, func(n struct {
			right Rights
			name  string
		},
		) bool {
			return n.name == strings.TrimSpace(name)
		})
		if i < 0 {
			return 0, status.New(status.InvalidArgument, "unknown permission %q: must be read, write, share, manage or script", name)
		}
		all |= rightNames[i].right
	}
	return all, nil
}

// Rule grants rights on the topics that match a pattern.
type Rule struct {
	Rights Rights
	// Topic is a topic name, or a name prefix followed by *. It refers to the default namespace unless it
	// starts with TENANT/NAMESPACE/. Both * and TENANT/* match all topics of the tenant.
	Topic string
}

// ParseRule parses a rule of the form RIGHTS:TOPIC, such as "read,write:orders.*".
func ParseRule(text string) (Rule, error) {
	rights, topic, ok := strings.Cut(text, ":")
	if !ok {
		return Rule{}, status.New(status.InvalidArgument, "invalid rule %q: expected RIGHTS:TOPIC, such as read,write:orders.*", text)
	}
	r, err := ParseRights(rights)
	if err != nil {
		return Rule{}, err
	}
	if !isPattern(topic) {
		return Rule{}, status.New(status.InvalidArgument,
			"invalid topic pattern %q: expected a topic name or a prefix followed by *, such as orders.* or acme/eu/*", topic)
	}
	return Rule{r, topic}, nil
}

// maxPart is the maximum length of each component of a topic's full name.
const maxPart = 249

func isPattern(text string) bool {
	parts := strings.SplitN(text, "/", 3)
	scope, last := parts[:len(parts)-1], parts[len(parts)-1]
	if slices.ContainsFunc(scope, func(part string) bool { return !isPart(part) }) {
		return false
	}
	return last == "*" || len(scope) != 1 && isPart(strings.TrimSuffix(last, "*"))
}

// GrantsScript reports whether the rule includes the right Script.
func (r Rule) GrantsScript() bool { return r.Rights&Script != 0 }

func (r Rule) String() string { return r.Rights.String() + ":" + r.Topic }

// covers reports whether the grant's pattern matches topic, a name relative to the tenant.
func (g *grant) covers(topic string) bool {
	n := len(g.pattern) - 1
	if g.pattern[n] != '*' {
		return topic == g.pattern
	}
	if len(topic) < n || topic[:n] != g.pattern[:n] {
		return false
	}
	return !isInternalTopic(topic) && (g.allNamespaces || strings.IndexByte(topic[n:], '/') < 0)
}

// AuditTopic holds the audit log. It is the only internal topic that clients can read, and only administrators
// may do so.
const AuditTopic = "_quire.audit"

// isInternalTopic reports whether topic is reserved for the brokers. Wildcards never match such a topic.
func isInternalTopic(topic string) bool { return strings.HasPrefix(topic, "_quire") }

// Principal is an identity with its effective permissions. It is immutable: a change of permissions creates a
// new Principal.
type Principal struct {
	// Name is the identity's name, and Tenant the tenant that it belongs to.
	Name, Tenant string
	// Admin allows everything. Monitor allows viewing the cluster's status.
	Admin, Monitor bool
	// Backup allows taking backups of the whole cluster.
	Backup bool
	// TenantAdmin allows managing the identities and shares of the tenant.
	TenantAdmin bool
	// Expires is when the session's token expires, or zero for never. It is not a permission.
	Expires time.Time
	// grants holds the rules of the identity and of its roles.
	grants []grant
	// foreign holds the identity's own rules that name topics of other tenants. shares holds the read
	// permissions that those tenants have granted to the identity's tenant. The identity may read another
	// tenant's topic only if both lists cover it.
	foreign, shares []foreignGrant
}

// Until returns a copy of the principal whose Expires field is the given time, for a session whose login token
// expires then.
func (w *Principal) Until(expires time.Time) *Principal {
	next := *w
	next.Expires = expires
	return &next
}

type grant struct {
	// pattern is the rule's topic pattern, relative to the tenant.
	pattern       string
	rights        Rights
	allNamespaces bool
	rule          Rule
	role          string // the role that the rule comes from, or empty if it is the identity's own rule
}

// allow adds the permissions of a rule to the principal. A rule for another tenant's topics is ignored unless
// it grants read access and nothing else.
func (w *Principal) allow(r Rule, role string) {
	pattern, own := relativeToTenant(w.Tenant, r.Topic)
	if !own {
		if r.Rights == Read {
			w.foreign = append(w.foreign, newForeignGrant(r, role))
		}
		return
	}
	g := grant{pattern, r.Rights, r.Topic == "*" || r.Topic == w.Tenant+"/*", r, role}
	if r.Rights&Share != 0 {
		g.rights |= Read
	}
	w.grants = append(w.grants, g)
}

// SameRights reports whether w and o have the same tenant and permissions.
func (w *Principal) SameRights(o *Principal) bool {
	return w.Tenant == o.Tenant && w.Admin == o.Admin && w.Monitor == o.Monitor && w.Backup == o.Backup && w.TenantAdmin == o.TenantAdmin &&
		slices.Equal(w.grants, o.grants) && slices.Equal(w.foreign, o.foreign) && slices.Equal(w.shares, o.shares)
}

// Allows reports whether the principal has all the given rights on the named topic. A name without a tenant
// refers to the principal's own tenant.
func (w *Principal) Allows(rights Rights, name string) bool {
	topic, own := relativeToTenant(w.Tenant, name)
	if !own {
		return w.Admin || rights == Read && w.readsShared(name)
	}
	for i := range w.grants {
		if rights == 0 {
			break
		}
		if g := &w.grants[i]; g.rights&rights != 0 && g.covers(topic) {
			rights &^= g.rights
		}
	}
	return rights == 0 || w.Admin
}

// CanSee reports whether w has any right on the named topic, and so may learn that it exists.
func (w *Principal) CanSee(name string) bool {
	topic, own := relativeToTenant(w.Tenant, name)
	if !own {
		return w.Allows(Read, name)
	}
	return w.Admin || slices.ContainsFunc(w.grants, func(g grant) bool { return g.covers(topic) })
}

// compactPatterns copies all patterns into one contiguous string, so that a check touches fewer cache lines.
func (w *Principal) compactPatterns() {
	var all strings.Builder
	for i := range w.grants {
		all.WriteString(w.grants[i].pattern)
	}
	for i, text := 0, all.String(); i < len(w.grants); i++ {
		n := len(w.grants[i].pattern)
		w.grants[i].pattern, text = text[:n], text[n:]
	}
}

// Explain reports whether the principal has the given right on the named topic, with an explanation that names
// the deciding rule.
func (w *Principal) Explain(right Rights, name string) (bool, string) {
	if w.Admin {
		return true, "the role " + RoleAdmin + " may do everything"
	}
	topic, own := relativeToTenant(w.Tenant, name)
	if !own {
		return w.explainShared(right, name)
	}
	if w.TenantAdmin && right&Any != 0 && !isInternalTopic(topic) {
		return true, "the administrator of the tenant " + w.Tenant + " has all permissions on its topics"
	}
	for i := range w.grants {
		if g := &w.grants[i]; g.rights&right != 0 && g.covers(topic) {
			return true, g.explain()
		}
	}
	return false, "no rule allows it"
}

func (g *grant) explain() string {
	if g.role != "" {
		return "the rule " + g.rule.String() + " of the role " + g.role + " allows it"
	}
	return "the rule " + g.rule.String() + " allows it"
}

// isWord reports whether text consists only of ASCII letters, digits and the given additional characters.
func isWord(text, more string) bool {
	for i := range len(text) {
		c := text[i]
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && strings.IndexByte(more, c) < 0 {
			return false
		}
	}
	return true
}
