package repolint

import (
	"fmt"
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestTestsDoNotSleepOrSkip(t *testing.T) {
	report(t, sleepAndSkipProblems(repository(t)))
}

// scriptSleepOrSkip matches testscript lines that sleep, skip or stop. The built-in stop command passes the test
// without running the rest of the script.
var scriptSleepOrSkip = regexp.MustCompile(`(?m)^\s*(\[[^]]*\]\s*)*(exec\s+sleep|skip|stop)\b`)

// simulationDir is the package whose tests all run in a bubble. They enter it through callbacks, which the scan cannot
// follow.
const simulationDir = "internal/testing/clustersim"

// sleepAndSkipProblems finds tests that sleep or can be skipped. Sleeping is allowed inside a testing/synctest
// bubble, where it only advances a fake clock, and in functions used only from bubbles.
func sleepAndSkipProblems(t *tree) (problems []string) {
	for dir, sources := range t.packages() {
		h := &sleepScanner{t: t, uses: map[string][]use{}}
		for _, s := range sources {
			if s.test {
				h.read(s)
			}
		}
		problems = append(problems, h.problems...)
		for _, sleep := range h.sleeps {
			if dir != simulationDir && !sleep.bubble && !h.inBubbles(sleep.in, nil) {
				problems = append(problems, t.at(sleep.at)+": the test sleeps; use testing/synctest or wait on a channel")
			}
		}
	}
	for p, content := range t.files {
		if !strings.Contains(p, "/testdata/script/") {
			continue
		}
		script, _, _ := strings.Cut(string(content), "\n-- ")
		if m := scriptSleepOrSkip.FindString(script); m != "" {
			problems = append(problems, fmt.Sprintf("%s: the script uses %s, but scripts must not sleep, skip or stop early", p, m))
		}
	}
	return problems
}

// sleepScanner collects the sleeps, skips and function references in one package's tests.
type sleepScanner struct {
	t        *tree
	problems []string
	sleeps   []use
	// uses maps a name to the places that refer to it. Methods with the same name are not distinguished.
	uses map[string][]use
}

// use is a position in a function, and whether it is inside a synctest bubble.
type use struct {
	in     string
	at     token.Pos
	bubble bool
}

// read scans the functions of a test file.
func (h *sleepScanner) read(s source) {
	for _, d := range s.file.Decls {
		f, ok := d.(*ast.FuncDecl)
		if !ok || f.Body == nil {
			continue
		}
		properties := rapidParameters(&s, f)
		var inspect func(n ast.Node, bubble bool)
		inspect = func(root ast.Node, bubble bool) {
			ast.Inspect(root, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.CallExpr:
					sel, ok := n.Fun.(*ast.SelectorExpr)
					if !ok {
						return true
					}
					if pkg, name, _ := s.qualified(sel); pkg == "testing/synctest" && name == "Test" && !bubble {
						for _, arg := range n.Args {
							inspect(arg, true)
						}
						return false
					}
					if isSkip(sel) && !covers(properties, sel.Pos()) {
						h.problems = append(h.problems, h.t.at(n.Pos())+": the test can be skipped")
					}
				case *ast.SelectorExpr:
					if pkg, name, _ := s.qualified(n); pkg == "time" && name == "Sleep" {
						h.sleeps = append(h.sleeps, use{f.Name.Name, n.Pos(), bubble})
					} else if pkg == "testing" && name == "Short" {
						h.problems = append(h.problems, h.t.at(n.Pos())+": the test depends on -short")
					}
				case *ast.Ident:
					h.uses[n.Name] = append(h.uses[n.Name], use{f.Name.Name, n.Pos(), bubble})
				}
				return true
			})
		}
		inspect(f.Body, false)
	}
}

// inBubbles reports whether function is used at least once, and only from synctest bubbles.
func (h *sleepScanner) inBubbles(function string, callers []string) bool {
	if slices.Contains(callers, function) {
		return true
	}
	uses := h.uses[function]
	return len(uses) > 0 && !slices.ContainsFunc(uses, func(u use) bool {
		return !u.bubble && !h.inBubbles(u.in, append(callers, function))
	})
}

// isSkip reports whether sel looks like a method that skips a test. It uses no type information.
func isSkip(sel *ast.SelectorExpr) bool {
	switch sel.Sel.Name {
	case "SkipNow", "Skipf":
		return true
	case "Skip":
		id, ok := sel.X.(*ast.Ident)
		return ok && (id.Name == "t" || id.Name == "b" || id.Name == "f" || id.Name == "tb")
	}
	return false
}

// rapidParameters returns the functions in f, including f itself, that take a *rapid.T. There, Skip discards an
// unsuitable input and does not skip the test.
func rapidParameters(s *source, f *ast.FuncDecl) (functions []ast.Node) {
	takesRapid := func(t *ast.FuncType) bool {
		return slices.ContainsFunc(t.Params.List, func(p *ast.Field) bool {
			star, ok := p.Type.(*ast.StarExpr)
			if !ok {
				return false
			}
			sel, ok := star.X.(*ast.SelectorExpr)
			if !ok {
				return false
			}
			pkg, name, _ := s.qualified(sel)
			return pkg == "pgregory.net/rapid" && name == "T"
		})
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if takesRapid(n.Type) {
				functions = append(functions, n)
			}
		case *ast.FuncLit:
			if takesRapid(n.Type) {
				functions = append(functions, n)
			}
		}
		return true
	})
	return functions
}

// covers reports whether any of the nodes contains p.
func covers(nodes []ast.Node, p token.Pos) bool {
	return slices.ContainsFunc(nodes, func(n ast.Node) bool { return n.Pos() <= p && p < n.End() })
}
