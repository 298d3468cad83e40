package topicfile

import (
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/internal/server/yamlfile"
)

// Parse returns the topics of a file in their order. It rejects everything that no cluster would accept. Errors have
// the code status.InvalidArgument and name the line.
func Parse(content []byte) (topics []Topic, err error) {
	root, err := yamlfile.Format{Name: "topic file", Export: "quire export", MaxBytes: MaxBytes}.Decode(content)
	if err != nil {
		return nil, err
	}
	keys := slices.Concat([]string{"type", "queues"}, settingNames())
	err = yamlfile.EachPair(root, "the file", yamlfile.FieldName, func(key string, line int, list *yaml.Node) error {
		switch {
		case strings.HasPrefix(key, "x-"): // a place for anchors
			return nil
		case key == "tenants" || key == "roles" || key == "identities":
			return yamlfile.Errorf(line, "%s belong in an access file, which `quire access apply` reads", key)
		case key != "topics":
			return yamlfile.UnknownKey(line, key, "the file", []string{"topics"})
		}
		return yamlfile.EachPair(list, key, strings.TrimSpace, func(name string, line int, fields *yaml.Node) error {
			t, err := parseTopic(name, line, fields, keys)
			topics = append(topics, t)
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	return topics, nil
}

func parseTopic(name string, line int, fields *yaml.Node, keys []string) (Topic, error) {
	t := Topic{Name: name, Type: catalog.Log, Settings: catalog.DefaultSettings(), Line: line, keyLines: map[string]int{}}
	if _, err := catalog.ParseName(name); err != nil {
		return t, yamlfile.Errorf(line, "%s", yamlfile.Message(err))
	}
	if err := checkIndentation("topic", name, line, fields, keys); err != nil {
		return t, err
	}
	err := yamlfile.EachPair(fields, "topic "+name, yamlfile.FieldName, func(key string, line int, value *yaml.Node) error {
		switch t.keyLines[key] = line; {
		case !slices.Contains(keys, key):
			return yamlfile.UnknownKey(line, key, "topic "+name, keys)
		case key == "queues":
			return yamlfile.EachPair(value, "queues", func(name string) string { return name }, t.parseQueue)
		}
		return yamlfile.WithText(value, key, func(text string) error { return t.set(key, text) })
	})
	if err != nil {
		return t, err
	}
	return t, t.checkCombination()
}

// checkIndentation explains a setting that is indented like a name.
func checkIndentation(kind, name string, line int, fields *yaml.Node, keys []string) error {
	if fields.Kind == yaml.ScalarNode && fields.Value != "" && fields.Tag != "!!null" && slices.Contains(keys, yamlfile.FieldName(name)) {
		return yamlfile.Errorf(line, "%s is a setting, not a %s: indent it below the name of its %[2]s", name, kind)
	}
	return nil
}

func (t *Topic) set(key, text string) (err error) {
	switch key {
	case "type":
		t.Type, err = catalog.ParseTopicType(strings.ToLower(text))
		return err
	case "key-index", "compact":
		on, err := yamlfile.ParseBool(text, key)
		if err != nil {
			return err
		}
		text = strconv.FormatBool(on)
	case "ack", "spread-mode", "when-full", "replicas":
		text = strings.ToLower(text)
	}
	t.Settings, err = t.Settings.With(map[string]string{key: yamlfile.JoinUnit(text)})
	return err
}

// checkCombination rejects settings that do not suit each other or the topic's type. The error names the line of the
// setting that causes it.
func (t *Topic) checkCombination() error {
	err := t.Settings.CheckFor(t.Type)
	if err == nil {
		return nil
	}
	// Add the settings one by one until the same error occurs.
	partial, line := catalog.DefaultSettings(), t.Line
	for _, d := range topicDifferences(partial, t.Settings) {
		partial, _ = partial.With(map[string]string{d.Name: d.New})
		if e := partial.CheckFor(t.Type); e != nil && e.Error() == err.Error() {
			line = t.lineOf(d.Name)
			break
		}
	}
	return yamlfile.Errorf(line, "topic %s: %s", t.Name, yamlfile.Message(err))
}

func (t *Topic) parseQueue(name string, line int, fields *yaml.Node) error {
	if err := queuesettings.CheckName(name); err != nil {
		return yamlfile.Errorf(line, "%s", yamlfile.Message(err))
	}
	if err := checkIndentation("queue", name, line, fields, queuesettings.Names()); err != nil {
		return err
	}
	q := Queue{Name: name, Settings: queuesettings.Default(), Line: line}
	err := yamlfile.EachField(fields, "queue "+name, queuesettings.Names(), func(key string, value *yaml.Node) error {
		return yamlfile.WithText(value, key, func(text string) error {
			if key == queuesettings.Order {
				text = strings.ToLower(text)
			}
			return queuesettings.Set(&q.Settings, key, text)
		})
	})
	t.Queues = append(t.Queues, q)
	if conflict := queuesettings.Check(q.Settings); err == nil && conflict != nil {
		return yamlfile.Errorf(line, "queue %s: %s", name, yamlfile.Message(conflict))
	}
	return err
}
