package repolint

import (
	"fmt"
	"go/ast"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

// locationTerms lists the terms for internal storage locations. They must not appear in the public API, where
// clients use only topics, keys and cursors.
var locationTerms = []string{"partition", "offset", "range", "epoch", "segment", "position", "shard", "lineage"}

// operatorTypes lists the client types and protocol messages that may expose storage locations, because they
// are meant for operators.
var operatorTypes = []string{
	"TopicDescription", "TopicSettings", "RangeInfo", "SegmentInfo", "RestoreMark", // client
	"Range", "Segment", "DescribeTopicResponse", "RestoredJob", // proto
	"TopicHealth", "Vnode", "RestoreLayout", "RestoreTarget", // both
}

// mayExpose reports whether a name of a type or message may be a location term. Kafka's clients see partitions and offsets anyway.
func mayExpose(owner, name string) bool {
	return slices.Contains(operatorTypes, owner) || strings.Contains(owner, "Kafka") || owner == "DescribeGroupResponse" && name == "partitions" ||
		owner == "NodeUsage" && strings.HasPrefix(name, "abort_limit_")
}

// TestPublicNamesHideStorageLocations checks that names in the public packages and the protocol do not expose
// storage locations.
func TestPublicNamesHideStorageLocations(t *testing.T) {
	report(t, locationProblems(repository(t)))
}

func locationProblems(t *tree) (problems []string) {
	for _, s := range t.public() {
		check := func(n *ast.Ident, owner string) {
			if word := locationTermIn(n.Name); n.IsExported() && word != "" && !mayExpose(owner, n.Name) {
				problems = append(problems, fmt.Sprintf("%s: %s exposes a storage location (%s)", t.at(n.Pos()), n.Name, word))
			}
		}
		for _, d := range s.file.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if exported(d) {
					check(d.Name, valueReceiver(d))
				}
			case *ast.GenDecl:
				for _, spec := range d.Specs {
					checkNames(spec, check)
				}
			}
		}
	}
	for name, content := range t.files {
		if strings.HasPrefix(name, "proto/quire/v1/") && strings.HasSuffix(name, ".proto") {
			problems = append(problems, messageProblems(name, string(content))...)
		}
	}
	return problems
}

// checkNames calls check for each name that spec declares, with the name of the type that it belongs to.
func checkNames(spec ast.Spec, check func(n *ast.Ident, owner string)) {
	switch spec := spec.(type) {
	case *ast.TypeSpec:
		check(spec.Name, spec.Name.Name)
		st, ok := spec.Type.(*ast.StructType)
		if !ok || !spec.Name.IsExported() {
			return
		}
		for _, f := range st.Fields.List {
			for _, n := range f.Names {
				check(n, spec.Name.Name)
			}
		}
	case *ast.ValueSpec:
		// RangeMoved is exempt. It is an error code that the client handles by retrying, and identifies no
		// location.
		for _, n := range spec.Names {
			if n.Name != "RangeMoved" {
				check(n, "")
			}
		}
	}
}

// message matches the start of a protobuf message, and field matches a field declaration.
var (
	message = regexp.MustCompile(`^message (\w+) \{`)
	field   = regexp.MustCompile(`^\s+(?:repeated |map<[^>]*> )?[\w.]* ?(\w+) = \d+;`)
)

func messageProblems(name, text string) (problems []string) {
	var owner string
	for i, line := range strings.Split(text, "\n") {
		var n string
		if m := message.FindStringSubmatch(line); m != nil {
			owner, n = m[1], m[1]
		} else if m := field.FindStringSubmatch(line); m != nil {
			n = m[1]
		}
		if word := locationTermIn(n); word != "" && !mayExpose(owner, n) {
			problems = append(problems, fmt.Sprintf("%s:%d: %s exposes a storage location (%s)", name, i+1, n, word))
		}
	}
	return problems
}

// locationTermIn returns the entry of locationTerms that occurs as a word in a Go or protobuf name, or "".
func locationTermIn(name string) string {
	var words strings.Builder
	for _, r := range name {
		if unicode.IsUpper(r) || r == '_' {
			words.WriteByte(' ')
		}
		words.WriteRune(unicode.ToLower(r))
	}
	for word := range strings.FieldsSeq(strings.ReplaceAll(words.String(), "_", " ")) {
		if i := slices.Index(locationTerms, strings.TrimSuffix(word, "s")); i >= 0 {
			return locationTerms[i]
		}
	}
	return ""
}

// valueReceiver returns the type name of a method's value receiver, or "" for other functions.
func valueReceiver(d *ast.FuncDecl) string {
	if d.Recv != nil {
		if name, ok := d.Recv.List[0].Type.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}
