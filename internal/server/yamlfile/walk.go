package yamlfile

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// In the functions of this file, the argument what describes the node in error messages.

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// FieldName returns the usual spelling of a key.
func FieldName(key string) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimSpace(key), "_", "-"))
}

// WithText calls f with the text of a scalar, and adds the line number to any error.
func WithText(n *yaml.Node, what string, f func(string) error) error {
	if n.Kind != yaml.ScalarNode || isNull(n) {
		return Errorf(n.Line, "%s must be a single value", what)
	}
	if err := f(strings.TrimSpace(n.Value)); err != nil {
		return Errorf(n.Line, "%s", Message(err))
	}
	return nil
}

// ParseBool parses the spellings of true and false that YAML 1.1 and 1.2 have made common.
func ParseBool(text, what string) (bool, error) {
	switch strings.ToLower(text) {
	case "true", "yes", "on":
		return true, nil
	case "false", "no", "off":
		return false, nil
	}
	return false, fmt.Errorf("%s must be true or false, got %q", what, text)
}

// JoinUnit removes the space from a size such as "10 GiB".
func JoinUnit(text string) string {
	if fields := strings.Fields(text); len(fields) == 2 && strings.HasSuffix(fields[1], "B") {
		return fields[0] + fields[1]
	}
	return text
}

// EachItem calls f with each item of a list. A single item needs no list, and a missing value is an empty list.
func EachItem(n *yaml.Node, what string, limit int, f func(*yaml.Node) error) error {
	switch {
	case isNull(n):
		return nil
	case n.Kind != yaml.SequenceNode:
		return f(n)
	case len(n.Content) > limit:
		return Errorf(n.Line, "%s can have at most %d items, got %d", what, limit, len(n.Content))
	}
	for _, item := range n.Content {
		if err := f(resolveAlias(item)); err != nil {
			return err
		}
	}
	return nil
}

// maxMerges limits the number of mappings that one merge key lists.
const maxMerges = 100

// EachPair calls f with each normalized key of a mapping, its line and its value. A missing value is an empty mapping.
// The merge key << adds the pairs of other mappings, unless the mapping or an earlier one of them has the same key.
func EachPair(n *yaml.Node, what string, normalize func(string) string, f func(key string, line int, value *yaml.Node) error) error {
	if n.Kind != yaml.MappingNode && !isNull(n) {
		return Errorf(n.Line, "%s must consist of `name: value` lines, as in an exported file", what)
	}
	var merged *yaml.Node
	seen := map[string]int{}
	for i := 0; i < len(n.Content); i += 2 {
		name, line, value := resolveAlias(n.Content[i]), n.Content[i].Line, resolveAlias(n.Content[i+1])
		key := normalize(name.Value)
		if first, twice := seen[key]; twice {
			return Errorf(line, "%s already has %q in line %d", what, key, first)
		}
		seen[key] = line
		if name.Tag == "!!merge" {
			merged = value
		} else if err := f(key, line, value); err != nil {
			return err
		}
	}
	if merged == nil {
		return nil
	}
	return EachItem(merged, "<<", maxMerges, func(other *yaml.Node) error {
		return EachPair(other, what, normalize, func(key string, line int, value *yaml.Node) error {
			if _, overridden := seen[key]; overridden {
				return nil
			}
			seen[key] = line
			return f(key, line, value)
		})
	})
}

// EachField is like EachPair for a mapping that may have only the given keys.
func EachField(n *yaml.Node, what string, known []string, f func(field string, value *yaml.Node) error) error {
	return EachPair(n, what, FieldName, func(field string, line int, value *yaml.Node) error {
		if !slices.Contains(known, field) {
			return UnknownKey(line, field, what, known)
		}
		return f(field, value)
	})
}

// UnknownKey returns the error for a key that is not one of the known ones.
func UnknownKey(line int, key, what string, known []string) error {
	return Errorf(line, "unknown key %q in %s: check its indentation, or use one of %s", key, what, strings.Join(known, ", "))
}
