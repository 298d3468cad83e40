package accessfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Parse returns the entries of a file in their order. Values are read as text, so a name such as 007 or no keeps its
// spelling. Errors have the code status.InvalidArgument and name the line.
func Parse(content []byte) (entries []Entry, err error) {
	root, err := decode(content)
	if err != nil {
		return nil, err
	}
	if err := checkExpansion(root, 0, new(2*MaxBytes)); err != nil {
		return nil, err
	}
	err = eachField(root, "the file", []string{"tenants", "roles", "identities"}, func(key string, members *yaml.Node) error {
		s := sections[slices.IndexFunc(sections, func(s section) bool { return s.key == key })]
		return eachPair(members, key, strings.TrimSpace, func(name string, line int, fields *yaml.Node) error {
			if len(entries) == catalog.MaxAccess {
				return errorAt(line, "a file can have at most %d entries", catalog.MaxAccess)
			}
			e := Entry{Kind: s.kind, Name: name, Line: line}
			if err := e.checkName(); err != nil {
				return errorAt(line, "%s", messageOf(err))
			}
			err := eachField(fields, string(s.kind)+" "+name, s.fields, e.parseField)
			entries = append(entries, e)
			return err
		})
	})
	return entries, err
}

func errorAt(line int, format string, args ...any) error {
	return status.New(status.InvalidArgument, "line %d: %s", line, acl.Redact(fmt.Sprintf(format, args...)))
}

// decode returns the root of the file's only document.
func decode(content []byte) (*yaml.Node, error) {
	if len(content) > MaxBytes {
		return nil, status.New(status.InvalidArgument, "an access file must be at most %d bytes, got %d: split it", MaxBytes, len(content))
	}
	if isUTF16 := bytes.HasPrefix(content, []byte{0xff, 0xfe}) || bytes.HasPrefix(content, []byte{0xfe, 0xff}); !isUTF16 {
		for i, line := range bytes.Split(content, []byte("\n")) {
			if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
				return nil, errorAt(i+1, "the text is not UTF-8: save the file as UTF-8")
			}
		}
	}
	var root *yaml.Node
	for in := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var doc yaml.Node
		switch err := in.Decode(&doc); {
		case errors.Is(err, io.EOF) && root == nil:
			// An empty file is more likely the result of a failed command than a request to delete everything.
			return nil, status.New(status.InvalidArgument, "the access file is empty: start from the output of `quire access export`")
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, status.New(status.InvalidArgument, "the access file is not valid YAML: %s; indent with spaces, and quote a "+
				"value that starts with * or @", strings.TrimPrefix(messageOf(err), "yaml: "))
		case isNull(doc.Content[0]):
		case root != nil:
			return nil, errorAt(doc.Line, "the file has a second document: join them, or apply each as its own file")
		default:
			root = doc.Content[0]
		}
	}
}

// maxDepth exceeds the nesting of any valid file. It stops an alias that contains itself.
const maxDepth = 16

// checkExpansion subtracts the size of the YAML node n, with its aliases expanded, from the budget, and fails
// once the budget is used up. Without this check, nested aliases would let a small file take any amount of
// memory and time.
func checkExpansion(n *yaml.Node, depth int, budget *int) error {
	line := n.Line
	n = resolveAlias(n)
	if *budget -= 1 + len(n.Value); *budget < 0 || depth > maxDepth {
		return errorAt(line, "the file is too large or too deeply nested once its aliases are expanded: share rules through a role instead")
	}
	for _, child := range n.Content {
		if err := checkExpansion(child, depth+1, budget); err != nil {
			return err
		}
	}
	return nil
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
		return withText(value, field, func(name string) error {
			if name != acl.DefaultTenant {
				e.Tenant = name
			}
			return acl.CheckTenant(name)
		})
	case "tenant-admin":
		return parseBool(value, field, &e.TenantAdmin)
	case "external":
		return parseBool(value, field, &e.External)
	case "roles":
		return eachItem(value, field, acl.MaxRules, func(item *yaml.Node) error {
			return withText(item, "a role", func(name string) error {
				e.Roles = appendNew(e.Roles, name)
				return acl.CheckName(name)
			})
		})
	case "allow":
		return eachItem(value, field, acl.MaxRules, e.parseRule)
	case "quota":
		return eachPair(value, field, fieldName, e.parseLimit)
	}
	return eachItem(value, field, acl.MaxShares, e.parseShare)
}

func (e *Entry) parseRule(item *yaml.Node) error {
	if item.Kind == yaml.MappingNode {
		return errorAt(item.Line, "a rule has no space after its colon, as in read,write:orders.*")
	}
	return withText(item, "a rule", func(text string) error {
		if _, err := acl.ParseRights(text); err == nil {
			return fmt.Errorf("the rule %q has no topic; inside [ ], quote a rule that contains a comma, as in ['read,write:orders.*']", text)
		}
		rule, err := acl.ParseRule(text)
		e.Rules = appendNew(e.Rules, rule)
		return err
	})
}

func (e *Entry) parseLimit(name string, _ int, value *yaml.Node) error {
	return withText(value, "quota "+name, func(text string) error {
		if fields := strings.Fields(text); len(fields) == 2 && strings.HasSuffix(fields[1], "B") {
			// Accept a space before the unit, as in "10 GiB".
			text = fields[0] + fields[1]
		}
		limit, err := catalog.ParseSize(text)
		if err != nil {
			return fmt.Errorf("quota %s must be a whole number without separators or a size such as 10GiB, got %q", name, text)
		}
		e.Quota, err = e.Quota.With(map[string]uint64{name: limit})
		return err
	})
}

func (e *Entry) parseShare(item *yaml.Node) error {
	values := map[string]string{}
	err := eachField(item, "a share", []string{"topic", "reader"}, func(field string, value *yaml.Node) error {
		return withText(value, field, func(text string) error { values[field] = text; return nil })
	})
	if err != nil {
		return err
	}
	share, err := acl.NewShare(e.Name, values["topic"], values["reader"])
	switch {
	case len(values) < 2:
		return errorAt(item.Line, "a share needs a topic and a reader")
	case err != nil:
		return errorAt(item.Line, "%s", messageOf(err))
	case share.Owner() != e.Name:
		return errorAt(item.Line, "%s belongs to tenant %s: list the share under that tenant", share.Topic, share.Owner())
	}
	e.Shares = appendNew(e.Shares, share)
	return nil
}

func parseBool(value *yaml.Node, field string, into *bool) error {
	return withText(value, field, func(text string) error {
		switch strings.ToLower(text) {
		case "true", "yes", "on":
			*into = true
		case "false", "no", "off":
		default:
			return fmt.Errorf("%s must be true or false, got %q", field, text)
		}
		return nil
	})
}

func appendNew[T comparable](list []T, item T) []T {
	if slices.Contains(list, item) {
		return list
	}
	return append(list, item)
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// fieldName returns the usual spelling of a key.
func fieldName(key string) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimSpace(key), "_", "-"))
}

// withText calls f with the text of a YAML scalar, and adds the line number to any error. The what argument
// describes the value in error messages.
func withText(n *yaml.Node, what string, f func(string) error) error {
	if n.Kind != yaml.ScalarNode || isNull(n) {
		return errorAt(n.Line, "%s must be a single value", what)
	}
	if err := f(strings.TrimSpace(n.Value)); err != nil {
		return errorAt(n.Line, "%s", messageOf(err))
	}
	return nil
}

// eachItem calls f with each item of a list. A single item needs no list, and a missing value is an empty list.
func eachItem(n *yaml.Node, what string, limit int, f func(*yaml.Node) error) error {
	switch {
	case isNull(n):
		return nil
	case n.Kind != yaml.SequenceNode:
		return f(n)
	case len(n.Content) > limit:
		return errorAt(n.Line, "%s can have at most %d items, got %d", what, limit, len(n.Content))
	}
	for _, item := range n.Content {
		if err := f(resolveAlias(item)); err != nil {
			return err
		}
	}
	return nil
}

// eachPair calls f with each normalized key of a mapping, its line and its value. A missing value is an empty mapping.
func eachPair(n *yaml.Node, what string, normalize func(string) string, f func(key string, line int, value *yaml.Node) error) error {
	if n.Kind != yaml.MappingNode && !isNull(n) {
		return errorAt(n.Line, "%s must consist of `name: value` lines, as in the output of `quire access export`", what)
	}
	seen := map[string]int{}
	for i := 0; i < len(n.Content); i += 2 {
		key, line := normalize(resolveAlias(n.Content[i]).Value), n.Content[i].Line
		if first, twice := seen[key]; twice {
			return errorAt(line, "%s already has %q in line %d", what, key, first)
		}
		seen[key] = line
		if err := f(key, line, resolveAlias(n.Content[i+1])); err != nil {
			return err
		}
	}
	return nil
}

// eachField is like eachPair for a mapping that may have only the given keys.
func eachField(n *yaml.Node, what string, known []string, f func(field string, value *yaml.Node) error) error {
	return eachPair(n, what, fieldName, func(field string, line int, value *yaml.Node) error {
		if !slices.Contains(known, field) {
			return errorAt(line, "unknown key %q in %s: check its indentation, or use one of %s", field, what, strings.Join(known, ", "))
		}
		return f(field, value)
	})
}
