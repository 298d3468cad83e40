package repolint

import (
	"go/ast"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/feature"
)

const featureTable = "internal/base/feature/table.go"

// brokerLayers hold the code that only a broker runs. The other layers also serve clients, which check every level.
var brokerLayers = []string{"internal/broker/", "internal/replication/", "internal/server/", "internal/state/"}

func TestBrokersCheckFeaturesOnlyAboveFloorAndInCompatFiles(t *testing.T) {
	report(t, misplacedFeatureChecks(repository(t)))
	bad, err := newTree(map[string][]byte{
		featureTable:                    []byte(`package feature; var table = [count]Row{Old: {1, ""}, New: {1000, ""}}`),
		"internal/broker/a/compat.go":   []byte(`package a; var _ = b.Level().Has(feature.New); var _ = b.Level().Has(feature.Old)`),
		"internal/server/b/b.go":        []byte(`package b; var _ = k.Supports(feature.New); var _ = b.Level().Has(f); var _ feature.Level`),
		"internal/server/b/b_test.go":   []byte(`package b; var _ = b.Level().Has(feature.Old)`),
		"internal/cli/c/olderbroker.go": []byte(`package c; var _ = level.Has(feature.Old)`),
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := misplacedFeatureChecks(bad); len(got) != 3 {
		t.Errorf("the rule reports %q, want the old feature in compat.go and both checks in b.go", got)
	}
}

// misplacedFeatureChecks finds the places where a broker checks a feature that every node has, or any feature outside a file compat.go.
func misplacedFeatureChecks(t *tree) (problems []string) {
	levels := featureLevels(t)
	for _, s := range t.ofModule() {
		if s.test || !slices.ContainsFunc(brokerLayers, func(layer string) bool { return strings.HasPrefix(s.dir+"/", layer) }) {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			e, ok := n.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			pkg, _ := e.X.(*ast.Ident)
			level, named := levels[e.Sel.Name]
			named = named && pkg != nil && pkg.Name == "feature"
			checks := named || (e.Sel.Name == "Has" || e.Sel.Name == "Require") && isLevel(e.X)
			switch {
			case named && feature.Floor.Includes(level):
				problems = append(problems, t.at(e.Pos())+": every node has feature."+e.Sel.Name+"; delete the check and its fallback")
			case checks && path.Base(s.path) != "compat.go":
				problems = append(problems, t.at(e.Pos())+": checks a feature; move the check and its fallback to compat.go")
			}
			return true
		})
	}
	return problems
}

// featureLevels returns the level of each feature by its name.
func featureLevels(t *tree) map[string]feature.Level {
	levels := map[string]feature.Level{}
	for _, s := range t.ofModule() {
		if s.path != featureTable {
			continue
		}
		for n := range ast.Preorder(s.file) {
			if entry, ok := n.(*ast.KeyValueExpr); ok {
				if row, ok := entry.Value.(*ast.CompositeLit); ok {
					level, _ := strconv.Atoi(row.Elts[0].(*ast.BasicLit).Value)
					levels[entry.Key.(*ast.Ident).Name] = feature.Level(level)
				}
			}
		}
	}
	return levels
}

func TestGateUpgradesThroughFloor(t *testing.T) {
	if want := "\nfloor_commit=" + feature.Floor.Release() + "\n"; !strings.Contains(string(repository(t).files[".ci/lib.sh"]), want) {
		t.Errorf(".ci/lib.sh lacks the line %q", want)
	}
}
