package yamlfile

import (
	"bytes"
	"cmp"

	"go.yaml.in/yaml/v3"
)

// Encode returns a file that consists of a header of comment lines and a document.
func Encode(header string, root *yaml.Node) ([]byte, error) {
	out := bytes.NewBufferString(header)
	encoder := yaml.NewEncoder(out)
	encoder.SetIndent(2)
	err := cmp.Or(encoder.Encode(root), encoder.Close())
	return out.Bytes(), err
}

// NewMapping returns an empty mapping.
func NewMapping() *yaml.Node { return &yaml.Node{Kind: yaml.MappingNode} }

// Text returns the node for a string. The string is quoted if YAML would otherwise read it as another type, such as a
// number or the merge key.
func Text(s string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
	if s == "<<" {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}

// Literal returns the node for a number, a boolean or another value that needs no quotes.
func Literal(s string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: s} }

// Put adds a pair to the mapping m.
func Put(m *yaml.Node, key string, value *yaml.Node) { m.Content = append(m.Content, Text(key), value) }
