package repolint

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
	{"record", "status", "internal/base/ident", "internal/base/tasks"},
	{"internal/base/keyspace", "internal/base/varint", "internal/format/jsonl", "internal/testing/faultfs", "internal/metadata/catalog/catalogpb", "internal/format/wire/quirev1", "internal/network/peer/peerpb", "internal/auth/acl", "internal/network/eventloop", "internal/auth/oidc", "internal/auth/readtoken"},
	{"internal/format/batch", "internal/format/cursors", "internal/auth/quota", "internal/network/tlsconf"},
	{"internal/metadata/catalog", "internal/state/producers", "internal/format/wire", "internal/storage", "internal/state/keyindex"},
	{"internal/metadata/multiraft", "internal/replication/quorum", "internal/network/peer", "internal/state/cache", "internal/state/counter", "internal/state/history", "internal/state/group", "internal/state/queue", "internal/state/durablestream", "internal/state/redisstream"},
	{"internal/metadata/controlplane", "internal/replication/leader", "internal/metadata/planner", "internal/replication/replica", "internal/broker/logreader", "internal/testing/sim/keyhistory", "internal/testing/sim/world"},
	{"internal/broker/membership", "internal/broker/repair", "internal/broker/metrics", "internal/testing/sim/plane"},
	{"internal/broker/topics", "internal/testing/sim"},
	{"internal/broker/kv", "internal/broker/balancer"},
	{"internal/broker/statestore"},
	{"internal/broker/node"},
	{"internal/server/native", "internal/server/http", "internal/server/redis", "internal/broker/coordinator", "internal/server/authz", "client"},
	{".", "internal/server/daemon", "internal/cli/devcluster"},
	{"internal/cli/backup", "internal/cli/bench", "internal/cli/demo", "internal/testing/faultnode"},
	{"internal/cli"},
	{"cmd/quire", "internal/testing/faultnode/cmd", "internal/testing/sim/cmd", "internal/testing/sim/scale", "internal/testing/e2e"},
	{"internal/testing/repolint"},
}

// lastForTests names the highest row that tests in any package may import. Tests should exercise user-facing
// interfaces, and the highest of those is the embedded broker in the root package. The later rows are programs.
const lastForTests = "."

// faultPackages maps each fault injection package to its allowed importers. Tests may always import them.
var faultPackages = map[string][]string{
	"internal/testing/faultfs":   {"internal/testing/faultnode"},
	"internal/testing/faultnode": {"internal/testing/faultnode/cmd"},
	"internal/testing/sim/world": {"internal/testing/sim", "internal/testing/sim/plane"},
	"internal/testing/sim":       {"internal/testing/sim/cmd"},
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
		if faultPackages[pkg] != nil || pkg == "internal/testing/repolint" {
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
