package gate

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// importTable defines the package layers. A package may import only from earlier rows, not from its own. An
// unlisted package fails the test, so that every new package is assigned a layer deliberately. ARCHITECTURE.md
// describes the rows.
var importTable = [][]string{
	{"record", "status", "internal/ident", "internal/tasks"},
	{"internal/keyspace", "internal/varint", "internal/jsonl", "internal/faultfs", "internal/catalog/catalogpb", "internal/wire/quirev1", "internal/peer/peerpb", "internal/access", "internal/transport", "internal/provider", "internal/readtoken"},
	{"internal/batch", "internal/lineage", "internal/quota"},
	{"internal/catalog", "internal/producers", "internal/wire", "internal/segment", "internal/reading/keytable"},
	{"internal/consensus", "internal/quorum", "internal/peer", "internal/reading/cache", "internal/reading/counter", "internal/reading/history", "internal/reading/group", "internal/reading/queue", "internal/durablestream", "internal/redisstream"},
	{"internal/control", "internal/leader", "internal/reconcile", "internal/replica", "internal/stream", "internal/sim/keyhistory", "internal/sim/world"},
	{"internal/membership", "internal/repair", "internal/metrics", "internal/sim/plane"},
	{"internal/topics", "internal/sim"},
	{"internal/keys", "internal/balance"},
	{"internal/ledger"},
	{"internal/node"},
	{"internal/front/native", "internal/front/http", "internal/front/redis", "internal/coordinator", "internal/guard", "client"},
	{".", "internal/daemon", "internal/fleet"},
	{"internal/backup", "internal/bench", "internal/demo", "internal/faultnode"},
	{"internal/cli"},
	{"cmd/quire", "internal/faultnode/cmd", "internal/sim/cmd", "internal/sim/scale", "internal/procs"},
	{"internal/gate"},
}

// lastForTests names the highest row that tests in any package may import. Tests should exercise user-facing
// interfaces, and the highest of those is the embedded broker in the root package. The later rows are programs.
const lastForTests = "."

// faultPackages maps each fault injection package to its allowed importers. Tests may always import them.
var faultPackages = map[string][]string{
	"internal/faultfs":   {"internal/faultnode"},
	"internal/faultnode": {"internal/faultnode/cmd"},
	"internal/sim/world": {"internal/sim", "internal/sim/plane"},
	"internal/sim":       {"internal/sim/cmd"},
}

func TestImportsGoOnlyToEarlierRows(t *testing.T) {
	report(t, importProblems(repository(t)))
}

func TestNoShippedProgramContainsFaultInjection(t *testing.T) {
	report(t, faultProblems(repository(t)))
}

// rowOf returns the row of pkg in importTable, or -1.
func rowOf(pkg string) int {
	return slices.IndexFunc(importTable, func(row []string) bool { return slices.Contains(row, pkg) })
}

func importProblems(t *tree) (problems []string) {
	for pkg, sources := range t.packages() {
		row := rowOf(pkg)
		if row < 0 {
			problems = append(problems, pkg+": the package is not in the import table")
			continue
		}
		for _, s := range sources {
			limit := row
			if s.test {
				limit = max(row, rowOf(lastForTests)+1)
			}
			for _, imp := range s.internalImports() {
				switch target := rowOf(imp); {
				case target < 0:
					problems = append(problems, fmt.Sprintf("%s: imports %s, which is not in the import table", s.path, imp))
				case target >= limit && imp != pkg && faultPackages[imp] == nil:
					problems = append(problems, fmt.Sprintf("%s: imports %s (row %d) from row %d", s.path, imp, target, row))
				}
			}
		}
	}
	slices.Sort(problems)
	return problems
}

// internalImports returns the directories of the packages that s imports from this module.
func (s *source) internalImports() (dirs []string) {
	for _, imp := range s.imports() {
		if imp == module {
			dirs = append(dirs, ".")
		} else if rest, ok := strings.CutPrefix(imp, module+"/"); ok {
			dirs = append(dirs, rest)
		}
	}
	return dirs
}

// imports returns the import paths of s.
func (s *source) imports() (paths []string) {
	for _, spec := range s.file.Imports {
		paths = append(paths, strings.Trim(spec.Path.Value, `"`))
	}
	return paths
}

func faultProblems(t *tree) (problems []string) {
	pkgs := t.packages()
	for pkg, sources := range pkgs {
		if faultPackages[pkg] != nil || pkg == "internal/gate" {
			continue
		}
		for _, s := range sources {
			if s.test {
				continue
			}
			for _, imp := range s.internalImports() {
				if users, fault := faultPackages[imp]; fault && !slices.Contains(users, pkg) {
					problems = append(problems, fmt.Sprintf("%s: imports %s outside a test", s.path, imp))
				}
			}
		}
	}
	for program := range pkgs {
		if path.Dir(program) != "cmd" {
			continue
		}
		for _, dep := range reachable(pkgs, program) {
			if faultPackages[dep] != nil {
				problems = append(problems, fmt.Sprintf("%s: contains %s", program, dep))
			}
		}
	}
	slices.Sort(problems)
	return problems
}

// reachable returns from and its transitive non-test imports within this module.
func reachable(pkgs map[string][]source, from string) []string {
	seen := map[string]bool{}
	var visit func(string)
	visit = func(pkg string) {
		if seen[pkg] {
			return
		}
		seen[pkg] = true
		for _, s := range pkgs[pkg] {
			if s.test {
				continue
			}
			for _, imp := range s.internalImports() {
				visit(imp)
			}
		}
	}
	visit(from)
	return slices.Sorted(maps.Keys(seen))
}
