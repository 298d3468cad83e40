// Package kafkaconfig describes the topic configs of Apache Kafka 3.9: their names, types, defaults and valid values. It knows
// nothing of Quire's settings, onto which the Kafka server maps some of them. The package is pure.
package kafkaconfig

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Type is the type of a config's value. The numbers are those of DescribeConfigs.
type Type int8

// The types that topic configs have.
const (
	Boolean Type = 1
	String  Type = 2
	Int     Type = 3
	Long    Type = 5
	Double  Type = 6
	List    Type = 7
)

// Config describes one topic config.
type Config struct {
	Name    string
	Type    Type
	Default string
	// Synonym is the broker config that has the same default, or empty if Kafka reports none.
	Synonym string
	// parse returns the form in which Kafka reports a value, or what the value must be.
	parse func(trimmed string) (string, error)
}

// Lookup returns the config with the given name, or nil.
func Lookup(name string) *Config {
	i, found := slices.BinarySearchFunc(Table, name, func(c Config, name string) int { return strings.Compare(c.Name, name) })
	if !found {
		return nil
	}
	return &Table[i]
}

// Parse validates a value, and returns it in the form in which Kafka reports it. That form has no spaces.
func Parse(name, value string) (string, error) {
	c := Lookup(name)
	if c == nil {
		return "", fmt.Errorf("unknown topic config %.100q", name)
	}
	parsed, err := c.parse(strings.TrimSpace(value))
	if err != nil {
		return "", fmt.Errorf("%s must be %w, got %.100q", name, err, value)
	}
	return parsed, nil
}

// Values maps the names of configs to results of Parse. A config that is missing has its default.
type Values map[string]string

// Get returns the value of a config, which must exist.
func (v Values) Get(name string) string {
	if value, ok := v[name]; ok {
		return value
	}
	return Lookup(name).Default
}

// Int returns the value of a config of the type Int or Long.
func (v Values) Int(name string) int64 {
	n, _ := strconv.ParseInt(v.Get(name), 10, 64) // Parse has checked it
	return n
}

// Check returns an error if the values contradict each other, or ask for something that Quire does not do.
func (v Values) Check() error {
	switch least, most := v.Int(MinCompactionLag), v.Int(MaxCompactionLag); {
	case least > most:
		return fmt.Errorf("%s=%d must not exceed %s=%d", MinCompactionLag, least, MaxCompactionLag, most)
	case v.Get(remoteStorage) != "false":
		return fmt.Errorf("%s must be false: use the settings local-age and local-bytes to move segments to a bucket", remoteStorage)
	}
	return nil
}

// CheckStored returns an error unless v could have been set by Kafka clients.
func (v Values) CheckStored() error {
	for _, name := range slices.Sorted(maps.Keys(v)) {
		if name == MaxMessageBytes && v[name] == StoredDefault {
			continue
		}
		parsed, err := Parse(name, v[name])
		if err != nil {
			return err
		}
		if parsed != v[name] {
			return fmt.Errorf("%s=%s must be written as %[1]s=%[3]s", name, v[name], parsed)
		}
	}
	return v.Check()
}

// Items returns the elements of a list.
func Items(list string) []string {
	if list = strings.TrimSpace(list); list == "" {
		return nil
	}
	items := strings.Split(list, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return items
}

func integer(name string, t Type, byDefault, least, most int64, synonym string) Config {
	return Config{name, t, strconv.FormatInt(byDefault, 10), synonym, func(text string) (string, error) {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || (n < least || n > most) && n != byDefault {
			return "", fmt.Errorf("a whole number between %d and %d", least, most)
		}
		return strconv.FormatInt(n, 10), nil
	}}
}

func int32Config(name string, byDefault, least int64, synonym string) Config {
	return integer(name, Int, byDefault, least, math.MaxInt32, synonym)
}

func int64Config(name string, byDefault, least int64, synonym string) Config {
	return integer(name, Long, byDefault, least, math.MaxInt64, synonym)
}

func boolean(name string, byDefault bool, synonym string) Config {
	parse := oneOf("true", "false")
	return Config{name, Boolean, strconv.FormatBool(byDefault), synonym, func(text string) (string, error) { return parse(strings.ToLower(text)) }}
}

func oneOf(options ...string) func(string) (string, error) {
	return func(text string) (string, error) {
		if !slices.Contains(options, text) {
			return "", errors.New("one of " + strings.Join(options, ", "))
		}
		return text, nil
	}
}

// matching parses a value of the given type that must match a pattern.
func matching(t Type, pattern, allowed string) func(string) (string, error) {
	valid := regexp.MustCompile("^(" + pattern + ")$")
	return func(text string) (string, error) {
		if t == List {
			text = strings.Join(Items(text), ",")
		}
		if !valid.MatchString(text) {
			return "", errors.New(allowed)
		}
		return text, nil
	}
}

// parseRatio formats its result as Java does, which uses an exponent below 0.001 and always has a fraction.
func parseRatio(text string) (string, error) {
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || !(0 <= f && f <= 1) {
		return "", errors.New("a number between 0 and 1")
	}
	digits, suffix := strconv.FormatFloat(f, 'f', -1, 64), ""
	if 0 < f && f < 0.001 {
		var exponent string
		digits, exponent, _ = strings.Cut(strconv.FormatFloat(f, 'e', -1, 64), "e-")
		suffix = "E-" + strings.TrimLeft(exponent, "0")
	}
	if !strings.Contains(digits, ".") {
		digits += ".0"
	}
	return digits + suffix, nil
}
