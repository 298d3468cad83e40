package accessfile

import (
	"bytes"
	"cmp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/quirelog/quire/internal/auth/acl"
)

const header = "# Tenants, roles and identities for `quire access apply`. Tokens are not part of this file.\n"

// Format returns the file for the given entries. It does not depend on their order, or on the order of their lists.
func Format(entries []Entry) ([]byte, error) {
	entries = slices.SortedFunc(slices.Values(entries), func(a, b Entry) int { return cmp.Compare(a.Name, b.Name) })
	root := newMapping()
	for _, s := range sections {
		members := newMapping()
		for i := range entries {
			if e := &entries[i]; e.Kind == s.kind {
				put(members, e.Name, e.node())
			}
		}
		put(root, s.key, members)
	}
	out := bytes.NewBufferString(header)
	encoder := yaml.NewEncoder(out)
	encoder.SetIndent(2)
	err := cmp.Or(encoder.Encode(root), encoder.Close())
	return out.Bytes(), err
}

func (e *Entry) node() *yaml.Node {
	m := newMapping()
	if e.Tenant != "" {
		put(m, "tenant", text(e.Tenant))
	}
	if e.TenantAdmin {
		put(m, "tenant-admin", literal("true"))
	}
	if e.External {
		put(m, "external", literal("true"))
	}
	putList(m, "roles", sortedSet(e.Roles), text)
	putList(m, "allow", sortedSet(e.rules()), text)
	if limits := e.Quota.Values(); len(limits) > 0 {
		quota := newMapping()
		for _, name := range sortedKeys(limits) {
			put(quota, name, literal(formatLimit(name, limits[name])))
		}
		put(m, "quota", quota)
	}
	shares := slices.SortedFunc(slices.Values(e.Shares), func(a, b acl.TopicShare) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Reader, b.Reader))
	})
	putList(m, "shares", shares, func(s acl.TopicShare) *yaml.Node {
		share := newMapping()
		put(share, "topic", text(s.Topic))
		put(share, "reader", text(s.Reader))
		return share
	})
	return m
}

func newMapping() *yaml.Node { return &yaml.Node{Kind: yaml.MappingNode} }

// text returns the YAML node for a string. The string is quoted if YAML would otherwise read it as another
// type, such as a number.
func text(s string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s} }

func literal(s string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: s} }

func put(m *yaml.Node, key string, value *yaml.Node) { m.Content = append(m.Content, text(key), value) }

// putList adds a list to m unless it is empty.
func putList[T any](m *yaml.Node, key string, items []T, node func(T) *yaml.Node) {
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for _, item := range items {
		list.Content = append(list.Content, node(item))
	}
	if len(items) > 0 {
		put(m, key, list)
	}
}
