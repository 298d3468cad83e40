package accessfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/yamlfile"
)

// Parse returns the entries of a file in their order. Values are read as text, so a name such as 007 or no keeps its
// spelling. Errors have the code status.InvalidArgument and name the line.
func Parse(content []byte) (entries []Entry, err error) {
	root, err := yamlfile.Format{Name: "access file", Export: "quire access export", MaxBytes: MaxBytes}.Decode(content)
	if err != nil {
		return nil, err
	}
	err = yamlfile.EachField(root, "the file", []string{"tenants", "roles", "identities"}, func(key string, members *yaml.Node) error {
		s := sections[slices.IndexFunc(sections, func(s section) bool { return s.key == key })]
		return yamlfile.EachPair(members, key, strings.TrimSpace, func(name string, line int, fields *yaml.Node) error {
			if len(entries) == catalog.MaxAccess {
				return yamlfile.Errorf(line, "a file can have at most %d entries", catalog.MaxAccess)
			}
			e := Entry{Kind: s.kind, Name: name, Line: line}
			if err := e.checkName(); err != nil {
				return yamlfile.Errorf(line, "%s", yamlfile.Message(err))
			}
			err := yamlfile.EachField(fields, string(s.kind)+" "+name, s.fields, e.parseField)
			entries = append(entries, e)
			return err
		})
	})
	return entries, err
}

func (e *Entry) checkName() error {
	if e.Kind == Tenant {
		return acl.CheckTenant(e.Name)
	}
	if acl.Redact(e.Name) != e.Name {
		return errors.New("the name contains a token: revoke it, and keep tokens out of this file")
	}
	return acl.CheckName(e.Name)
}

func (e *Entry) parseField(field string, value *yaml.Node) error {
	switch field {
	case "tenant":
		return yamlfile.WithText(value, field, func(name string) error {
			if name != acl.DefaultTenant {
				e.Tenant = name
			}
			return acl.CheckTenant(name)
		})
	case "tenant-admin":
		return parseBool(value, field, &e.TenantAdmin)
	case "external":
		return parseBool(value, field, &e.External)
	case "allow-missing":
		return parseBool(value, field, &e.AllowMissing)
	case "roles":
		return yamlfile.EachItem(value, field, acl.MaxRules, func(item *yaml.Node) error {
			return yamlfile.WithText(item, "a role", func(name string) error {
				e.Roles = appendNew(e.Roles, name)
				return acl.CheckName(name)
			})
		})
	case "allow":
		return yamlfile.EachItem(value, field, acl.MaxRules, e.parseRule)
	case "quota":
		return yamlfile.EachPair(value, field, yamlfile.FieldName, e.parseLimit)
	}
	return yamlfile.EachItem(value, field, acl.MaxShares, e.parseShare)
}

func (e *Entry) parseRule(item *yaml.Node) error {
	if item.Kind == yaml.MappingNode {
		return yamlfile.Errorf(item.Line, "a rule has no space after its colon, as in read,write:orders.*")
	}
	return yamlfile.WithText(item, "a rule", func(text string) error {
		if _, err := acl.ParseRights(text); err == nil {
			return fmt.Errorf("the rule %q has no topic; inside [ ], quote a rule that contains a comma, as in ['read,write:orders.*']", text)
		}
		rule, err := acl.ParseRule(text)
		e.Rules = appendNew(e.Rules, rule)
		return err
	})
}

func (e *Entry) parseLimit(name string, _ int, value *yaml.Node) error {
	return yamlfile.WithText(value, "quota "+name, func(text string) error {
		limit, err := catalog.ParseSize(yamlfile.JoinUnit(text))
		if err != nil {
			return fmt.Errorf("quota %s must be a whole number without separators or a size such as 10GiB, got %q", name, text)
		}
		e.Quota, err = e.Quota.With(map[string]uint64{name: limit})
		return err
	})
}

func (e *Entry) parseShare(item *yaml.Node) error {
	values := map[string]string{}
	err := yamlfile.EachField(item, "a share", []string{"topic", "reader"}, func(field string, value *yaml.Node) error {
		return yamlfile.WithText(value, field, func(text string) error { values[field] = text; return nil })
	})
	if err != nil {
		return err
	}
	share, err := acl.NewShare(e.Name, values["topic"], values["reader"])
	switch {
	case len(values) < 2:
		return yamlfile.Errorf(item.Line, "a share needs a topic and a reader")
	case err != nil:
		return yamlfile.Errorf(item.Line, "%s", yamlfile.Message(err))
	case share.Owner() != e.Name:
		return yamlfile.Errorf(item.Line, "%s belongs to tenant %s: list the share under that tenant", share.Topic, share.Owner())
	}
	e.Shares = appendNew(e.Shares, share)
	return nil
}

func parseBool(value *yaml.Node, field string, into *bool) error {
	return yamlfile.WithText(value, field, func(text string) (err error) {
		*into, err = yamlfile.ParseBool(text, field)
		return err
	})
}

func appendNew[T comparable](list []T, item T) []T {
	if slices.Contains(list, item) {
		return list
	}
	return append(list, item)
}
