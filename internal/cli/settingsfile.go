package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// settingsFile reads a YAML file of `name: value` settings. Values are kept as literal text, because YAML's
// type inference would turn 010 into 8 and 2026-12-24 into a timestamp.
func settingsFile(path string, known map[string]any) (map[string]any, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, withHint(usage("cannot read the configuration: %w", err), "pass an existing file to --config")
	}
	refuse := func(format string, args ...any) error {
		return withHint(usage("the configuration %s %s", path, fmt.Sprintf(format, args...)),
			"use YAML with one `name: value` per line, as in packaging/quire.yaml")
	}
	var doc, more yaml.Node
	in := yaml.NewDecoder(bytes.NewReader(content))
	if err := in.Decode(&doc); errors.Is(err, io.EOF) {
		return nil, nil
	} else if err != nil {
		return nil, refuse("is not valid YAML: %s", strings.TrimPrefix(err.Error(), "yaml: "))
	}
	if err := in.Decode(&more); !errors.Is(err, io.EOF) {
		return nil, refuse("has more than one document")
	}
	root := doc.Content[0]
	if root.Kind != yaml.MappingNode {
		if root.Tag == "!!null" {
			return nil, nil
		}
		return nil, refuse("is not a mapping of names to values in line %d", root.Line)
	}
	settings := map[string]any{}
	for i := 0; i < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		name := strings.ReplaceAll(strings.TrimSpace(key.Value), "_", "-")
		if _, ok := known[name]; !ok {
			return nil, withHint(usage("the configuration %s has the unknown key %q in line %d", path, key.Value, key.Line),
				"the valid keys are %s", strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		}
		if _, twice := settings[name]; twice {
			return nil, refuse("has the duplicate key %s in line %d", name, key.Line)
		}
		text, problem := settingText(name, value)
		if problem != "" {
			return nil, refuse("has an invalid value for %s in line %d: %s", name, value.Line, problem)
		}
		settings[name] = text
	}
	return settings, nil
}

// settingText converts a YAML value to the text of the flag: a list becomes values separated by commas, and a map
// becomes NAME=VALUE pairs. If the setting cannot have the value, it returns the reason instead.
func settingText(name string, value *yaml.Node) (text, problem string) {
	value = resolveAlias(value)
	switch {
	case value.Kind == yaml.ScalarNode && value.Tag == "!!null":
		return "", "the value is missing"
	case value.Kind == yaml.ScalarNode:
		return value.Value, ""
	case !takesList(name):
		return "", "it takes a single value"
	case value.Kind == yaml.MappingNode && !takesPairs(name):
		return "", "it takes a list, or values separated by commas"
	}
	var parts []string
	for i, item := range value.Content {
		switch item = resolveAlias(item); {
		case item.Kind != yaml.ScalarNode:
			return "", "each item must be a single value; quote one that contains a colon"
		case strings.Contains(item.Value, ","):
			return "", fmt.Sprintf("the item %q contains a comma", item.Value)
		case value.Kind == yaml.MappingNode && i%2 == 1:
			parts[len(parts)-1] += "=" + item.Value
		default:
			parts = append(parts, item.Value)
		}
	}
	return strings.Join(parts, ","), ""
}

func resolveAlias(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}
