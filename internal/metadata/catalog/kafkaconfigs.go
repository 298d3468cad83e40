package catalog

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/format/kafkaconfig"
)

// MaxKafkaConfigsBytes limits the size of a topic's [KafkaConfigs]. Setting every config of Kafka takes less than half of it.
const MaxKafkaConfigsBytes = 4 << 10

// noKafkaConfigs is the text of empty KafkaConfigs, because no setting has an empty text.
const noKafkaConfigs = "none"

// KafkaConfigs holds the configs that Kafka clients have set on a topic, as NAME=VALUE pairs that are sorted by name and separated
// by semicolons. It is a string and not a map, so that Settings stays comparable. The zero value is empty.
type KafkaConfigs string

// NewKafkaConfigs encodes configs. Names and values must be printable ASCII without spaces or semicolons.
func NewKafkaConfigs(configs map[string]string) (KafkaConfigs, error) {
	reserved := func(r rune) bool { return r <= ' ' || r > '~' || r == ';' }
	pairs := make([]string, 0, len(configs))
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		pair := name + "=" + configs[name]
		if name == "" || strings.Contains(name, "=") || strings.ContainsFunc(pair, reserved) {
			return "", fmt.Errorf("%s is not NAME=VALUE in printable ASCII without spaces", quote(pair))
		}
		pairs = append(pairs, pair)
	}
	text := strings.Join(pairs, ";")
	if len(text) > MaxKafkaConfigsBytes {
		return "", fmt.Errorf("the configs take %d bytes, and the limit is %d", len(text), MaxKafkaConfigsBytes)
	}
	return KafkaConfigs(text), nil
}

// All iterates over the names and values in the order of the names.
func (c KafkaConfigs) All() iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for rest := c; rest != ""; {
			if !yield(rest.Pop()) {
				return
			}
		}
	}
}

// Pop removes and returns the first config. Unlike a loop over All in another package, it allocates nothing.
func (c *KafkaConfigs) Pop() (name, value string) {
	pair, rest, _ := strings.Cut(string(*c), ";")
	name, value, _ = strings.Cut(pair, "=")
	*c = KafkaConfigs(rest)
	return name, value
}

// lookup returns the value of a config, and reports whether it is stored.
func (c KafkaConfigs) lookup(config string) (string, bool) {
	for name, value := range c.All() {
		if name == config {
			return value, true
		}
	}
	return "", false
}

// String returns the text of the setting kafka-configs.
func (c KafkaConfigs) String() string {
	if c == "" {
		return noKafkaConfigs
	}
	return string(c)
}

// isCanonical reports whether c is a result of NewKafkaConfigs.
func (c KafkaConfigs) isCanonical() bool {
	if c == "" {
		return true
	}
	again, err := NewKafkaConfigs(maps.Collect(c.All()))
	return err == nil && again == c
}

// setKafkaConfigs accepts the pairs in any order.
func setKafkaConfigs(s *Settings, text string) (err error) {
	if text == noKafkaConfigs {
		s.KafkaConfigs = ""
		return nil
	}
	configs := map[string]string{}
	for pair := range strings.SplitSeq(text, ";") {
		name, value, found := strings.Cut(pair, "=")
		if !found {
			return errors.New("expected NAME=VALUE")
		}
		if _, repeated := configs[name]; repeated {
			return fmt.Errorf("%s occurs twice", quote(name))
		}
		configs[name] = value
	}
	s.KafkaConfigs, err = NewKafkaConfigs(configs)
	return err
}

// KeepAllAge is the longest retention-age. A cluster that cannot compact gives it to a topic with cleanup.policy=compact.
const KeepAllAge = 36_500 * day

// AwaitsCompaction reports whether Kafka clients see the topic as compacted although it is not, because they created it before the
// cluster could compact. Its native readers may rely on every record, so only the setting compact ends that state.
func (s Settings) AwaitsCompaction() bool {
	if s.Compact || s.Partitions == 0 {
		return false
	}
	if policy, stored := s.KafkaConfigs.lookup(kafkaconfig.CleanupPolicy); stored {
		return strings.Contains(policy, "compact")
	}
	return s.RetentionAge == KeepAllAge && s.RetentionBytes == 0
}

// CleanupPolicy reports which items the cleanup.policy of a partitioned topic has.
func (s Settings) CleanupPolicy() (compacts, deletes bool) {
	compacts = s.Compact || s.AwaitsCompaction()
	limited := s.RetentionBytes != 0 || s.RetentionAge != 0 && s.RetentionAge != KeepAllAge
	if policy, stored := s.KafkaConfigs.lookup(kafkaconfig.CleanupPolicy); stored {
		return compacts, limited || strings.Contains(policy, "delete")
	}
	return compacts, limited || !compacts
}
