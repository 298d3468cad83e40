package topicfile

import (
	"cmp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/internal/server/yamlfile"
)

const header = "# Topics and queues for `quire apply`. A setting that is not listed has its default.\n"

// Format returns the file for the given topics. It does not depend on their order, or on the order of their queues.
func Format(topics []Topic) ([]byte, error) {
	list := yamlfile.NewMapping()
	for _, t := range slices.SortedFunc(slices.Values(topics), func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) }) {
		yamlfile.Put(list, t.Name, t.node())
	}
	root := yamlfile.NewMapping()
	yamlfile.Put(root, "topics", list)
	return yamlfile.Encode(header, root)
}

func (t *Topic) node() *yaml.Node {
	m := yamlfile.NewMapping()
	yamlfile.Put(m, "type", yamlfile.Literal(t.Type.String()))
	putSettings(m, topicDifferences(catalog.DefaultSettings(), t.Settings))
	if len(t.Queues) == 0 {
		return m
	}
	queues := yamlfile.NewMapping()
	for _, q := range slices.SortedFunc(slices.Values(t.Queues), func(a, b Queue) int { return cmp.Compare(a.Name, b.Name) }) {
		settings := yamlfile.NewMapping()
		putSettings(settings, queueDifferences(queuesettings.Default(), q.Settings))
		yamlfile.Put(queues, q.Name, settings)
	}
	yamlfile.Put(m, "queues", queues)
	return m
}

func putSettings(m *yaml.Node, settings []Difference) {
	for _, s := range settings {
		value := yamlfile.Literal(s.New)
		if s.Name == "spread" { // the user chooses this name, which may look like another type
			value = yamlfile.Text(s.New)
		}
		yamlfile.Put(m, s.Name, value)
	}
}
