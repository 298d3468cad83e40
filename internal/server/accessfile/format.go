package accessfile

import (
	"cmp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/server/yamlfile"
)

const header = "# Tenants, roles and identities for `quire access apply`. Tokens are not part of this file.\n"

// Format returns the file for the given entries. It does not depend on their order, or on the order of their lists.
func Format(entries []Entry) ([]byte, error) {
	entries = slices.SortedFunc(slices.Values(entries), func(a, b Entry) int { return cmp.Compare(a.Name, b.Name) })
	root := yamlfile.NewMapping()
	for _, s := range sections {
		members := yamlfile.NewMapping()
		for i := range entries {
			if e := &entries[i]; e.Kind == s.kind {
				yamlfile.Put(members, e.Name, e.node())
			}
		}
		yamlfile.Put(root, s.key, members)
	}
	return yamlfile.Encode(header, root)
}

func (e *Entry) node() *yaml.Node {
	m := yamlfile.NewMapping()
	if e.Tenant != "" {
		yamlfile.Put(m, "tenant", yamlfile.Text(e.Tenant))
	}
	if e.TenantAdmin {
		yamlfile.Put(m, "tenant-admin", yamlfile.Literal("true"))
	}
	if e.External {
		yamlfile.Put(m, "external", yamlfile.Literal("true"))
	}
	if e.AllowMissing {
		yamlfile.Put(m, "allow-missing", yamlfile.Literal("true"))
	}
	putList(m, "roles", sortedSet(e.Roles), yamlfile.Text)
	putList(m, "allow", sortedSet(e.rules()), yamlfile.Text)
	if limits := e.Quota.Values(); len(limits) > 0 {
		quota := yamlfile.NewMapping()
		for _, name := range sortedKeys(limits) {
			yamlfile.Put(quota, name, yamlfile.Literal(formatLimit(name, limits[name])))
		}
		yamlfile.Put(m, "quota", quota)
	}
	shares := slices.SortedFunc(slices.Values(e.Shares), func(a, b acl.TopicShare) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Reader, b.Reader))
	})
	putList(m, "shares", shares, func(s acl.TopicShare) *yaml.Node {
		share := yamlfile.NewMapping()
		yamlfile.Put(share, "topic", yamlfile.Text(s.Topic))
		yamlfile.Put(share, "reader", yamlfile.Text(s.Reader))
		return share
	})
	return m
}

// putList adds a list to m unless it is empty.
func putList[T any](m *yaml.Node, key string, items []T, node func(T) *yaml.Node) {
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for _, item := range items {
		list.Content = append(list.Content, node(item))
	}
	if len(items) > 0 {
		yamlfile.Put(m, key, list)
	}
}
