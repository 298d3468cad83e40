package repolint

import (
	"fmt"
	"go/ast"
	"go/token"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/feature"
)

func TestOnlyFeatureTableComparesLevels(t *testing.T) {
	report(t, levelComparisons(repository(t)))
	bad, err := newTree(map[string][]byte{
		"a/a.go": []byte(`package a; var _ = b.Level() >= 7; var _ = 2 < c.pinnedLevel; var _ = b.Level().Has(f)`),
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := levelComparisons(bad); len(got) != 2 {
		t.Errorf("the rule reports %q, want both comparisons", got)
	}
}

// levelComparisons finds ordered comparisons of feature levels outside package feature. It recognizes a level by its name.
func levelComparisons(t *tree) (problems []string) {
	for _, s := range t.ofModule() {
		// Lua's levels are depths of the call stack.
		if s.test || s.generated || s.dir == "internal/base/feature" || s.dir == "internal/base/lua" {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			e, ok := n.(*ast.BinaryExpr)
			if ok && slices.Contains([]token.Token{token.LSS, token.LEQ, token.GTR, token.GEQ}, e.Op) && (isLevel(e.X) || isLevel(e.Y)) {
				problems = append(problems, t.at(e.Pos())+": compares a feature level; add a row to internal/base/feature, and call Level.Has")
			}
			return true
		})
	}
	return problems
}

func isLevel(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.Ident:
		return strings.HasSuffix(strings.ToLower(e.Name), "level")
	case *ast.SelectorExpr:
		return isLevel(e.Sel)
	case *ast.CallExpr:
		return isLevel(e.Fun)
	}
	return false
}

func TestUpgradePageListsAllFeatures(t *testing.T) {
	adds := map[feature.Level][]string{}
	for _, row := range feature.Table() {
		adds[row.Level] = append(adds[row.Level], row.Description)
	}
	var b strings.Builder
	b.WriteString("| feature level | release | adds |\n|---|---|---|\n")
	for level := feature.Floor + 1; level <= feature.Latest; level++ {
		release := ""
		if commit := level.Release(); commit != "" {
			release = "`" + commit + "`"
		}
		fmt.Fprintf(&b, "| %d | %s | %s |\n", level, release, strings.Join(adds[level], "; "))
	}
	checkTable(t, "docs/operate/upgrading.md", "features", b.String())
}
