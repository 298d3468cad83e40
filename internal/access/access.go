// Package access decides who may do what. It is pure: the servers ask it for each request, and
// it answers from what it was told before, without a clock, a lock or memory of its own.
//
// An identity has rules, of its own and by its roles. A rule allows some of the rights read, write, share and
// manage on one topic, or on all whose names begin alike. What no rule allows is refused. An identity belongs
// to one tenant, and no rule reaches the topics of another.
package access

import (
	"slices"
	"strings"

	"github.com/quirelog/quire/status"
)

// Rights are what may be done to a topic: a set.
type Rights uint8

// The rights.
const (
	// Read: fetch and follow records, and read keys.
	Read Rights = 1 << iota
	// Write: append records, and change keys.
	Write
	// Share: work off queues, and read as a member of groups, which takes what Read allows as well.
	Share
	// Manage: create, change and delete the topic, its groups and its queues.
	Manage

	// Any is all of them: whoever has one may know that the topic is there.
	Any = Read | Write | Share | Manage
)

var rightNames = []struct {
	right Rights
	name  string
}{{Read, "read"}, {Write, "write"}, {Share, "share"}, {Manage, "manage"}}

// String lists the rights as ParseRights reads them.
func (r Rights) String() string {
	var names []string
	for _, n := range rightNames {
		if r&n.right != 0 {
			names = append(names, n.name)
		}
	}
	return strings.Join(names, ",")
}

// ParseRights reads names with commas between them.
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
			return 0, status.New(status.InvalidArgument, "%q is no right; the rights are read, write, share and manage", name)
		}
		all |= rightNames[i].right
	}
	return all, nil
}

// Rule allows rights on some topics.
type Rule struct {
	Rights Rights
	// Topic is a name, or with a * at its end all names that begin with what is before it. It is in the default
	// namespace unless TENANT/NAMESPACE/ comes first. * alone and TENANT/* are all topics of the tenant.
	Topic string
}

// ParseRule reads RIGHTS:TOPIC, such as read,write:orders.*
func ParseRule(text string) (Rule, error) {
	rights, topic, ok := strings.Cut(text, ":")
	if !ok {
		return Rule{}, status.New(status.InvalidArgument, "%q is no rule; one is RIGHTS:TOPIC, such as read,write:orders.*", text)
	}
	r, err := ParseRights(rights)
	if err != nil {
		return Rule{}, err
	}
	if !isPattern(topic) {
		return Rule{}, status.New(status.InvalidArgument,
			"%q is neither a topic nor the beginning of names with a * at its end, such as orders.* or acme/eu/*", topic)
	}
	return Rule{r, topic}, nil
}

// maxPart bounds each part of a topic's name.
const maxPart = 249

func isPattern(text string) bool {
	parts := strings.SplitN(text, "/", 3)
	scope, last := parts[:len(parts)-1], parts[len(parts)-1]
	if slices.ContainsFunc(scope, func(part string) bool { return !isPart(part) }) {
		return false
	}
	return last == "*" || len(scope) != 1 && isPart(strings.TrimSuffix(last, "*"))
}

func (r Rule) String() string { return r.Rights.String() + ":" + r.Topic }

// covers says whether the grant is about a topic, whose name is relative to the tenant.
func (g *grant) covers(topic string) bool {
	n := len(g.pattern) - 1
	if g.pattern[n] != '*' {
		return topic == g.pattern
	}
	if len(topic) < n || topic[:n] != g.pattern[:n] {
		return false
	}
	return !internal(topic) && (g.allNamespaces || strings.IndexByte(topic[n:], '/') < 0)
}

// AuditTopic has the audit log. It is the only one of the brokers' own that a client reads, if it is an administrator.
const AuditTopic = "_quire.audit"

// internal says whether a topic is one of the brokers' own, which no rule is about.
func internal(topic string) bool { return strings.HasPrefix(topic, "_quire") }

// Who is somebody with all that he may do. It does not change: somebody whose rights change is another Who.
type Who struct {
	// Name is that of the identity, Tenant the one that it belongs to.
	Name, Tenant string
	// Admin may do everything, and Monitor see how the cluster is.
	Admin, Monitor bool
	// Backup may take backups of the whole cluster.
	Backup bool
	// grants are the rules, each with where it comes from.
	grants []grant
}

type grant struct {
	// pattern is the topic of the rule, relative to the tenant.
	pattern       string
	gives         Rights
	allNamespaces bool
	rule          Rule
	role          string // empty for a rule of the identity's own
}

// allow adds a rule, unless it is about another tenant, as that of a role may be.
func (w *Who) allow(r Rule, role string) {
	pattern, own := within(w.Tenant, r.Topic)
	if !own {
		return
	}
	g := grant{pattern, r.Rights, r.Topic == "*" || r.Topic == w.Tenant+"/*", r, role}
	if r.Rights&Share != 0 {
		g.gives |= Read
	}
	w.grants = append(w.grants, g)
}

// Same says whether two may do the same.
func (w *Who) Same(o *Who) bool {
	return w.Tenant == o.Tenant && w.Admin == o.Admin && w.Monitor == o.Monitor && w.Backup == o.Backup && slices.Equal(w.grants, o.grants)
}

// May says whether somebody may do all of some things to a topic. A short name is one of the own tenant.
func (w *Who) May(rights Rights, topic string) bool {
	topic, own := within(w.Tenant, topic)
	if !own {
		return w.Admin
	}
	for i := range w.grants {
		if rights == 0 {
			break
		}
		if g := &w.grants[i]; g.gives&rights != 0 && g.covers(topic) {
			rights &^= g.gives
		}
	}
	return rights == 0 || w.Admin
}

// Knows says whether somebody may know that a topic is there: he has a right on it.
func (w *Who) Knows(topic string) bool {
	topic, own := within(w.Tenant, topic)
	return w.Admin || own && slices.ContainsFunc(w.grants, func(g grant) bool { return g.covers(topic) })
}

// pack puts the names of the rules behind one another, so that a check reads little memory.
func (w *Who) pack() {
	var all strings.Builder
	for i := range w.grants {
		all.WriteString(w.grants[i].pattern)
	}
	for i, text := 0, all.String(); i < len(w.grants); i++ {
		n := len(w.grants[i].pattern)
		w.grants[i].pattern, text = text[:n], text[n:]
	}
}

// Explain says whether somebody may do one thing to a topic, and which rule decides, in words.
func (w *Who) Explain(right Rights, topic string) (bool, string) {
	if w.Admin {
		return true, "the role " + RoleAdmin + " may do everything"
	}
	topic, own := within(w.Tenant, topic)
	if !own {
		return false, "the topic is not one of the tenant " + w.Tenant
	}
	for i := range w.grants {
		g := &w.grants[i]
		if g.gives&right == 0 || !g.covers(topic) {
			continue
		}
		if g.role != "" {
			return true, "the rule " + g.rule.String() + " of the role " + g.role + " allows it"
		}
		return true, "the rule " + g.rule.String() + " allows it"
	}
	return false, "no rule allows it"
}

// isWord says whether text has only letters, digits and some more.
func isWord(text, more string) bool {
	for i := range len(text) {
		c := text[i]
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && strings.IndexByte(more, c) < 0 {
			return false
		}
	}
	return true
}
