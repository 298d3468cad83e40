//go:build oracle

package kafkaoracle

import (
	"fmt"
	"hash/crc32"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// facts is the result of an operation: a value for each path, such as "Topics[a].Partitions[0].Offset".
type facts map[string]string

const (
	errorField = "ErrorCode"
	absent     = "absent"
)

// ignoredFields describe a cluster's own nodes and disks, or are free text.
var ignoredFields = []string{
	"Version", "UnknownTags", "ThrottleMillis", "ErrorMessage", "Documentation",
	"Brokers", "ClusterID", "ControllerID", "NodeID", "Host", "Port", "Leader", "Replicas", "ISR", "ReplicationFactor",
	"ProducerID", "RecordBatches",
}

// keyFields identify an element of an array, whose order carries no meaning.
var keyFields = []string{"Topic", "Partition", "Group", "ResourceName", "Name", "Key", "MemberID", "RelativeOffset"}

// factsOf returns all fields of a response, so that the comparison also covers those that no scenario was written for.
func (s *side) factsOf(resp kmsg.Response) facts {
	f := facts{}
	s.addStruct(f, "", reflect.ValueOf(resp).Elem())
	return f
}

func (s *side) addStruct(f facts, prefix string, v reflect.Value) {
	if code := v.FieldByName(errorField); code.IsValid() {
		if f[prefix+errorField] = errorName(int16(code.Int())); code.Int() != 0 {
			return // clients ignore the other fields
		}
	}
	for field, value := range v.Fields() {
		switch path := prefix + field.Name; {
		case field.Name == errorField || slices.Contains(ignoredFields, field.Name):
		case value.Kind() == reflect.Struct:
			s.addStruct(f, path+".", value)
		case value.Kind() == reflect.Slice && value.Type().Elem().Kind() == reflect.Struct:
			s.addElements(f, path, value)
		default:
			f[path] = s.format(value)
		}
	}
}

func (s *side) addElements(f facts, path string, list reflect.Value) {
	seen := map[string]int{}
	for _, element := range list.Seq2() {
		key, keyField := "", ""
		if i := slices.IndexFunc(keyFields, func(name string) bool { return element.FieldByName(name).IsValid() }); i >= 0 {
			key, keyField = s.format(element.FieldByName(keyFields[i])), keyFields[i]
		}
		prefix := fmt.Sprintf("%s[%s%s].", path, key, strings.Repeat(" again", seen[key]))
		seen[key]++
		s.addStruct(f, prefix, element)
		delete(f, prefix+keyField)
	}
}

// format returns a value as text, with the scenario's names in place of the cluster's identifiers.
func (s *side) format(v reflect.Value) string {
	if v.Kind() == reflect.Pointer && v.IsNil() {
		return "null"
	}
	switch value := reflect.Indirect(v).Interface().(type) {
	case []byte:
		return summarize(append([]byte{}, value...))
	case [16]byte:
		if value == [16]byte{} {
			return "no ID"
		}
		return "ID of " + nameOf(s.topicIDs, value, "another topic")
	case string:
		if len(value) > 60 {
			return summarize([]byte(value))
		}
		return nameOf(s.memberIDs, value, value)
	default:
		return fmt.Sprint(value)
	}
}

func nameOf[ID comparable](ids map[string]ID, id ID, otherwise string) string {
	for name := range ids {
		if ids[name] == id {
			return name
		}
	}
	return otherwise
}

func summarize(b []byte) string {
	switch {
	case b == nil:
		return "null"
	case len(b) <= 12:
		return fmt.Sprintf("%q", b)
	}
	return fmt.Sprintf("(%d bytes, checksum %08x)", len(b), crc32.ChecksumIEEE(b))
}

func isErrorCode(path string) bool {
	return path == errorField || strings.HasSuffix(path, "."+errorField)
}

func errorName(code int16) string {
	if code == 0 {
		return "NONE"
	}
	return kerr.TypedErrorForCode(code).Message
}

func (f facts) get(path string) string {
	if value, ok := f[path]; ok {
		return value
	}
	return absent
}

// differingPaths returns the sorted paths at which two results differ. If an element's error code differs, it leaves
// out the element's other fields.
func differingPaths(a, b facts) []string {
	differing := map[string]bool{}
	for _, f := range []facts{a, b} {
		for path := range f {
			if a.get(path) != b.get(path) {
				differing[path] = true
			}
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(differing)), func(path string) bool {
		for i := range len(path) {
			if code := path[:i] + errorField; (i == 0 || path[i-1] == '.') && code != path && differing[code] {
				return true
			}
		}
		return false
	})
}
