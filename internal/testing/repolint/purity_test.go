package repolint

import (
	"fmt"
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// pureCores lists the packages that must be deterministic and take time as an input. They may not start
// goroutines or use clocks, files, sockets, random sources or the environment, so that a whole cluster can be
// simulated from one seed.
var pureCores = []string{
	"record", "status", "internal/base/backoff", "internal/base/deltalist", "internal/base/feature", "internal/base/keyspace", "internal/base/sentinel", "internal/base/varint", "internal/format/batch",
	"internal/format/cursors", "internal/metadata/catalog", "internal/metadata/catalog/catalogpb",
	"internal/state/producers", "internal/metadata/multiraft", "internal/replication/quorum",
	"internal/metadata/liveness", "internal/metadata/planner", "internal/replication/leader", "internal/state/keyindex", "internal/state/cache",
	"internal/state/counter", "internal/state/kafkatxn", "internal/state/history", "internal/state/group", "internal/state/queue",
	"internal/state/durablestream", "internal/state/redisstream", "internal/auth/acl", "internal/auth/readtoken",
	"internal/state/ownership", "internal/state/schedule", "internal/state/outbox", "internal/format/segobject", "internal/format/kafkarecords", "internal/format/kafkaconfig", "internal/base/timeofday", "internal/metadata/tiering",
}

// impureImports lists the packages that a core must not import. An entry that ends in a slash matches all
// packages below it.
var impureImports = []string{
	"os", "os/", "net", "net/", "io/ioutil", "path/filepath", "syscall", "runtime", "runtime/", "plugin",
	"math/rand", "math/rand/", "crypto/rand", "log", "log/", "embed", "golang.org/x/sys/",
	"github.com/cockroachdb/pebble/",
}

// impureNames lists the names that a core must not use from otherwise allowed packages.
var impureNames = map[string][]string{
	"time":                          {"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker", "Local"},
	module + "/internal/base/ident": {"NewIncarnation"},
	"context":                       {"WithTimeout", "WithDeadline", "WithTimeoutCause", "WithDeadlineCause"},
}

func TestCoresArePure(t *testing.T) {
	report(t, purityProblems(repository(t)))
}

func TestRandomnessCanBeSeeded(t *testing.T) {
	report(t, randomnessProblems(repository(t)))
}

func purityProblems(t *tree) (problems []string) {
	for _, s := range t.ofModule() {
		if s.test || !slices.Contains(pureCores, s.dir) {
			continue
		}
		for _, imp := range s.imports() {
			if impure(imp) {
				problems = append(problems, fmt.Sprintf("%s: a core imports %s", s.path, imp))
			}
		}
		for _, dir := range s.internalImports() {
			if dir != "internal/base/ident" && !slices.Contains(pureCores, dir) {
				problems = append(problems, fmt.Sprintf("%s: a core imports %s, which is not a core", s.path, dir))
			}
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				problems = append(problems, t.at(n.Pos())+": a core starts a goroutine")
			case *ast.SelectorExpr:
				if pkg, name, ok := s.qualified(n); ok && slices.Contains(impureNames[pkg], name) {
					problems = append(problems, fmt.Sprintf("%s: a core uses %s.%s", t.at(n.Pos()), pkg, name))
				}
			}
			return true
		})
	}
	return problems
}

func impure(imp string) bool {
	return slices.ContainsFunc(impureImports, func(bad string) bool {
		if strings.HasSuffix(bad, "/") {
			return strings.HasPrefix(imp, bad)
		}
		return imp == bad
	})
}

// jitterPackages lists the packages that may use the global random source. They use it only for retry jitter,
// for tokens that tell concurrent writers apart, and to seed Lua's math.random.
var jitterPackages = []string{"client", "internal/broker/kv/optimistic", "internal/server/api", "internal/server/redis"}

// randomnessProblems finds random sources that a test cannot seed. crypto/rand is allowed, because it generates
// identifiers. So is the global source in the simulation, whose runtime seeds it.
func randomnessProblems(t *tree) (problems []string) {
	for _, s := range t.ofModule() {
		if slices.Contains(s.imports(), "math/rand") {
			problems = append(problems, s.path+": imports math/rand; use math/rand/v2 with a seeded source")
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			sel, ok := n.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			pkg, name, ok := s.qualified(sel)
			if ok && pkg == "math/rand/v2" && !strings.HasPrefix(name, "New") && !randTypes[name] && s.dir != simulationDir &&
				(s.test || !slices.Contains(jitterPackages, s.dir)) {
				problems = append(problems, fmt.Sprintf("%s: rand.%s uses the global source, which a test cannot seed", t.at(n.Pos()), name))
			}
			return true
		})
	}
	return problems
}

// randTypes lists the types in math/rand/v2, to distinguish them from functions that use the global source.
var randTypes = map[string]bool{"Rand": true, "Source": true, "PCG": true, "ChaCha8": true, "Zipf": true}

// qualified resolves a selector pkg.Name to its import path and name. ok is false if the left side is not the
// name of an import.
func (s *source) qualified(sel *ast.SelectorExpr) (pkg, name string, ok bool) {
	id, ok := sel.X.(*ast.Ident)
	if !ok {
		return "", "", false
	}
	for _, spec := range s.file.Imports {
		p := strings.Trim(spec.Path.Value, `"`)
		local := importName(p)
		if spec.Name != nil {
			local = spec.Name.Name
		}
		if local == id.Name {
			return p, sel.Sel.Name, true
		}
	}
	return "", "", false
}

// importName guesses the name of a package from its path, as goimports does.
func importName(p string) string {
	parts := strings.Split(p, "/")
	last := parts[len(parts)-1]
	if len(parts) > 1 && len(last) > 1 && last[0] == 'v' && strings.Trim(last[1:], "0123456789") == "" {
		last = parts[len(parts)-2]
	}
	return last
}
