// Package topicfile reads and writes the YAML file of `quire export` and `quire apply`, which lists topics and their
// queues, and plans the changes that make a cluster match such a file. It does no I/O; package topicsync does.
//
// A listed topic or queue is described completely: a setting that the file omits has its default. A plan never deletes
// a topic or a queue.
package topicfile

import (
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/internal/state/queue"
)

// MaxBytes limits the size of a file.
const MaxBytes = 32 << 20

// Topic is a topic in a file or in a cluster.
type Topic struct {
	// Name is short or full. A short name in a file belongs to the tenant of the user.
	Name     string
	Type     catalog.TopicType
	Settings catalog.Settings
	Queues   []Queue
	// Line is the line of the name, or 0 if the topic is not from a file.
	Line int
	// keyLines holds the line of each key that the file has for the topic.
	keyLines map[string]int
}

// Queue is a queue in a file or in a cluster.
type Queue struct {
	Name     string
	Settings queue.Settings
	// Line is the line of the name, or 0 if the queue is not from a file.
	Line int
}

// lineOf returns the line of the first of the keys that the file has for the topic, or else the line of its name.
func (t *Topic) lineOf(keys ...string) int {
	for _, key := range keys {
		if line, ok := t.keyLines[key]; ok {
			return line
		}
	}
	return t.Line
}

// settingNames returns the names of all topic settings in documentation order.
func settingNames() (names []string) {
	for _, s := range catalog.SettingsTable() {
		names = append(names, s.Name)
	}
	return names
}

// SettingValues returns all settings as a person would write them, with units on sizes.
func SettingValues(s catalog.Settings) map[string]string {
	values := s.Values()
	for name, value := range values {
		if n, err := strconv.ParseUint(value, 10, 64); err == nil && (strings.HasSuffix(name, "-bytes") || name == "split-rate") {
			values[name] = catalog.FormatSize(n)
		}
	}
	return values
}

// Difference is a setting that has two different values.
type Difference struct{ Name, Old, New string }

// differences returns the named settings whose values differ, in the order of the names.
func differences(names []string, before, after map[string]string) (list []Difference) {
	for _, name := range names {
		if before[name] != after[name] {
			list = append(list, Difference{name, before[name], after[name]})
		}
	}
	return list
}

func topicDifferences(before, after catalog.Settings) []Difference {
	if before == after {
		return nil
	}
	return differences(settingNames(), SettingValues(before), SettingValues(after))
}

func queueDifferences(before, after queue.Settings) []Difference {
	return differences(queuesettings.Names(), queuesettings.Values(before), queuesettings.Values(after))
}
