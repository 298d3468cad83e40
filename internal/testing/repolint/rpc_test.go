package repolint

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

func TestOnlyRPCSendsPeerRequests(t *testing.T) {
	report(t, peerRequests(repository(t)))
	bad, err := newTree(map[string][]byte{
		"internal/broker/a/a.go":          []byte(`package a; var m *peer.Mesh; var _ = peer.Join(ctx); var _ = rpc.Join.Call(ctx)`),
		"internal/broker/membership/a.go": []byte(`package membership; var m *peer.Mesh; var _ = c.mesh.Call(ctx); var _ = c.mesh.Send(to)`),
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := peerRequests(bad); len(got) != 3 {
		t.Errorf("the rule reports %q, want the second mesh, peer.Join and the call", got)
	}
}

// peerRequests finds the code in the broker that could send a request without package rpc. Package membership owns the only mesh,
// and sends one-way messages on it.
func peerRequests(t *tree) (problems []string) {
	for _, s := range t.ofModule() {
		if s.test || !strings.HasPrefix(s.dir, "internal/broker/") || s.dir == "internal/broker/rpc" {
			continue
		}
		forbidden := []string{"peer.Join", "mesh.Call", "mesh.Start"}
		if s.dir != "internal/broker/membership" {
			forbidden = append(forbidden, "peer.Mesh", "peer.New", "rpc.Transport")
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if e, ok := n.(*ast.SelectorExpr); ok && slices.Contains(forbidden, lastName(e.X)+"."+e.Sel.Name) {
				problems = append(problems, t.at(e.Pos())+": bypasses package rpc; add a method to internal/broker/rpc/methods.go, and call that")
			}
			return true
		})
	}
	return problems
}

// lastName returns the name of an identifier or a selected field, and "" for other expressions.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
