package acl

import (
	"slices"
	"strings"

	"github.com/quirelog/quire/status"
)

// MaxShares is the maximum number of TopicShares that one tenant may create.
const MaxShares = 250

// TopicShare is a rule by which one tenant lets another tenant read some of its topics. An identity of the
// reading tenant also needs a rule of its own for those topics, so both tenants must agree.
type TopicShare struct {
	// Topic is a topic pattern that starts with the owner's name.
	Topic string `json:"topic"`
	// Reader is the tenant that may read the topics.
	Reader string `json:"reader"`
}

// NewShare validates a TopicShare and returns it with a fully qualified topic pattern. A pattern that names no
// tenant refers to the given tenant.
func NewShare(tenant, pattern, reader string) (TopicShare, error) {
	if _, err := ParseRule("read:" + pattern); err != nil {
		return TopicShare{}, err
	}
	if err := CheckTenant(reader); err != nil {
		return TopicShare{}, err
	}
	switch {
	case pattern == "*":
		pattern = tenant + "/*"
	case ownerOf(pattern) == "":
		pattern = tenant + "/" + defaultNamespace + pattern
	}
	s := TopicShare{pattern, reader}
	switch {
	case s.Owner() == reader:
		return TopicShare{}, status.New(status.InvalidArgument, "cannot share %s with its own tenant %s: to grant access within a tenant, use `quire access create --allow`", pattern, reader)
	case isInternalTopic(pattern[strings.LastIndexByte(pattern, '/')+1:]):
		return TopicShare{}, status.New(status.InvalidArgument, "internal topics such as %s cannot be shared", pattern)
	}
	return s, nil
}

// Owner returns the tenant whose topics are shared.
func (s TopicShare) Owner() string { return ownerOf(s.Topic) }

// ownerOf returns the tenant part of a topic name or pattern, or "" if the name is not qualified with a tenant.
func ownerOf(name string) string {
	if owner, _, long := strings.Cut(name, "/"); long {
		return owner
	}
	return ""
}

// SharesOf looks up the TopicShares that a tenant has created. The tenant need not exist.
type SharesOf func(owner string) []TopicShare

// foreignGrant is a permission to read topics of another tenant. It comes from either an identity's rule or the
// owner's TopicShare.
type foreignGrant struct {
	owner string
	grant
}

func newForeignGrant(r Rule, role string) foreignGrant {
	owner := ownerOf(r.Topic)
	pattern, _ := relativeToTenant(owner, r.Topic)
	return foreignGrant{owner, grant{pattern, Read, r.Topic == owner+"/*", r, role}}
}

// findForeign returns the first of grants that covers the topic with the given full name, or nil.
func findForeign(grants []foreignGrant, topic string) *foreignGrant {
	for i := range grants {
		if relative, own := relativeToTenant(grants[i].owner, topic); own && grants[i].covers(relative) {
			return &grants[i]
		}
	}
	return nil
}

// WithShares returns a copy of the principal that can also read topics of other tenants, where it has a rule
// for the topic and the owner shares the topic with its tenant.
//
// Only the tenants named in the principal's rules are consulted. Any change of permissions ends an identity's
// sessions, so if all tenants were consulted, an unrelated one could end those sessions by changing its shares.
func (w *Principal) WithShares(sharesOf SharesOf) *Principal {
	next := *w
	next.shares = nil
	seen := map[string]bool{}
	for _, g := range w.foreign {
		if seen[g.owner] {
			continue
		}
		seen[g.owner] = true
		for _, s := range sharesOf(g.owner) {
			if s.Reader == w.Tenant && s.Owner() == g.owner {
				next.shares = append(next.shares, newForeignGrant(Rule{Read, s.Topic}, ""))
			}
		}
	}
	return &next
}

// readsShared reports whether w may read a topic of another tenant.
func (w *Principal) readsShared(topic string) bool {
	return findForeign(w.foreign, topic) != nil && findForeign(w.shares, topic) != nil
}

// explainShared is Explain for a topic of another tenant. Its answer does not depend on whether the topic or its
// tenant exists.
func (w *Principal) explainShared(right Rights, topic string) (bool, string) {
	rule, share := findForeign(w.foreign, topic), findForeign(w.shares, topic)
	switch {
	case rule == nil:
		return false, "the topic does not belong to the tenant " + w.Tenant
	case share == nil:
		return false, "the topic is not shared with the tenant " + w.Tenant
	case right != Read:
		return false, "a topic of another tenant can only be read"
	}
	return true, rule.explain() + ", and the tenant " + share.owner + " shares " + share.rule.Topic
}

// ReadOnly returns a principal for the same identity whose only permission is to read the given topics. Topics
// that w itself may not read are left out.
func (w *Principal) ReadOnly(topics []string) *Principal {
	reader := &Principal{Name: w.Name, Tenant: w.Tenant, shares: w.shares}
	for _, topic := range topics {
		if w.Allows(Read, topic) {
			reader.allow(Rule{Read, topic}, "")
		}
	}
	return reader
}

// CheckRules validates the rules of an identity that belongs to the given tenant. A rule for another tenant's
// topics is allowed only if it is read-only and that tenant shares topics with this one. The error does not
// reveal whether the other tenant exists.
func CheckRules(tenant string, rules []Rule, sharesOf SharesOf) error {
	for _, r := range rules {
		if _, own := relativeToTenant(tenant, r.Topic); own {
			continue
		}
		if r.Rights != Read || !slices.ContainsFunc(sharesOf(ownerOf(r.Topic)), func(s TopicShare) bool { return s.Reader == tenant }) {
			return status.New(status.InvalidArgument, "rule %s refers to a topic outside tenant %s: create an identity in that "+
				"tenant with --tenant, or grant only read after the owner has run `quire tenant share`", r, tenant)
		}
	}
	return nil
}
