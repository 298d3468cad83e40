package repolint

import (
	"go/ast"
	"go/token"
	"path"
	"testing"
)

func TestErrorsIsHasNoStatusVariableAsTarget(t *testing.T) {
	report(t, statusTargetProblems(repository(t)))
	bad, err := newTree(map[string][]byte{
		"a/a.go": []byte(`package a; import ("errors"; "` + module + `/status")
			var ErrX = status.New(status.Timeout, "x"); var _ = errors.Is(nil, ErrX)`),
		"b/b.go": []byte(`package b; import ("errors"; "` + module + `/a"); var errY = a.ErrX; var _ = errors.Is(nil, errY)`),
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := statusTargetProblems(bad); len(got) != 2 {
		t.Errorf("the rule reports %q, want both calls", got)
	}
}

// statusTargetProblems finds calls of errors.Is whose target is a package-level *status.Error. Such a call seems to
// test for that one error, but matches every error with the same code.
func statusTargetProblems(t *tree) (problems []string) {
	// origin maps each package-level variable to the function, type or other variable that initializes it.
	origin, targets := map[string]string{}, map[token.Pos]string{}
	for _, s := range t.ofModule() {
		if s.test || s.generated {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok && len(call.Args) == 2 && s.originOf(call.Fun) == "errors.Is" {
				if _, literal := call.Args[1].(*ast.UnaryExpr); !literal {
					targets[call.Pos()] = s.originOf(call.Args[1])
				}
			}
			return true
		})
		ast.Inspect(s.file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.ValueSpec); ok && len(spec.Values) == len(spec.Names) {
				for i, name := range spec.Names {
					origin[s.originOf(name)] = s.originOf(spec.Values[i])
				}
			}
			_, body := n.(*ast.BlockStmt)
			return !body
		})
	}
	for at, name := range targets {
		for origin[name] != "" {
			name = origin[name]
		}
		switch name {
		case module + "/status.New", module + "/status.NewPermanent", module + "/status.Error":
			problems = append(problems, t.at(at)+": errors.Is matches every error with the target's code; "+
				"create the target with sentinel.New, or compare status.CodeOf")
		}
	}
	return problems
}

// originOf returns the qualified name of the variable, function or type that e refers to, calls or constructs.
func (s *source) originOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return path.Join(module, s.dir) + "." + e.Name
	case *ast.SelectorExpr:
		if pkg, name, _ := s.qualified(e); pkg != "" {
			return pkg + "." + name
		}
	case *ast.CallExpr:
		return s.originOf(e.Fun)
	case *ast.UnaryExpr:
		return s.originOf(e.X)
	case *ast.CompositeLit:
		return s.originOf(e.Type)
	}
	return ""
}
