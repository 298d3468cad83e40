package repolint

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// A group is a layer of the module.
type group struct {
	name string
	// dirs lists the directories that belong to the group, each with all packages below it.
	dirs []string
}

// groups lists the layers from the bottom up. A package may import its own group and earlier ones.
// ARCHITECTURE.md describes them.
var groups = []group{
	{"types", []string{"record", "status"}},
	{"base", []string{"internal/base"}},
	{"format", []string{"internal/format"}},
	{"network", []string{"internal/network"}},
	{"storage", []string{"internal/storage"}},
	{"auth", []string{"internal/auth"}},
	{"state", []string{"internal/state"}},
	{"metadata", []string{"internal/metadata"}},
	{"replication", []string{"internal/replication"}},
	{"broker", []string{"internal/broker"}},
	{"server", []string{"internal/server"}},
	{"public", []string{"client", "jobs", ".", "quiretest"}},
	{"cli", []string{"internal/cli", "cmd"}},
	{"testing", []string{"internal/testing"}},
}

// protocolServers lists the servers that translate a protocol. Code that two of them need belongs in an earlier
// group.
var protocolServers = []string{"internal/server/native", "internal/server/http", "internal/server/redis", "internal/server/kafka"}

// behindAPI lists the groups that a protocol server may use only through internal/server/api.
var behindAPI = []string{"storage", "auth", "state", "metadata", "replication", "broker", "server"}

// brokerGroups lists the groups that only a broker needs. A program that imports the client must not link them.
var brokerGroups = []string{"storage", "metadata", "replication", "broker", "server"}

func TestImportsFollowGroupOrder(t *testing.T) {
	report(t, importProblems(repository(t)))
}

func TestImportsKeepProtocolServersIndependent(t *testing.T) {
	report(t, serverProblems(repository(t)))
}

func TestImportsKeepProtocolServersAboveAPI(t *testing.T) {
	report(t, apiProblems(repository(t)))
}

func TestImportsKeepNodeOnTopOfBroker(t *testing.T) {
	report(t, nodeProblems(repository(t)))
}

func TestImportsKeepBrokerOutOfClient(t *testing.T) {
	report(t, clientProblems(repository(t)))
}

func TestImportsKeepKafkaLibrariesOutOfPublicPackages(t *testing.T) {
	report(t, kafkaProblems(repository(t)))
}

func TestImportsKeepFaultInjectionOutOfShippedCode(t *testing.T) {
	report(t, faultProblems(repository(t)))
}

// within reports whether pkg is dir or a package below it.
func within(pkg, dir string) bool { return pkg == dir || strings.HasPrefix(pkg, dir+"/") }

// groupOf returns the name of the group that contains pkg, or "".
func groupOf(pkg string) string {
	for _, g := range groups {
		if slices.ContainsFunc(g.dirs, func(dir string) bool { return within(pkg, dir) }) {
			return g.name
		}
	}
	return ""
}

// rank returns the position of pkg's group in groups.
func rank(pkg string) int {
	name := groupOf(pkg)
	return slices.IndexFunc(groups, func(g group) bool { return g.name == name })
}

// mayImport reports whether s may import pkg. Besides its own group and earlier ones, a test may use the public
// API with everything below it, the testing group, and devcluster, which runs brokers as processes.
func (s *source) mayImport(pkg string) bool {
	if rank(pkg) <= rank(s.dir) {
		return true
	}
	return s.test && (rank(pkg) <= rank("client") || groupOf(pkg) == "testing" || pkg == "internal/cli/devcluster")
}

// importProblems finds packages outside any group, and imports from a later group.
func importProblems(t *tree) (problems []string) {
	for pkg, sources := range t.packages() {
		from := groupOf(pkg)
		if from == "" {
			problems = append(problems, pkg+": the package is in no group; move it into one (see ARCHITECTURE.md)")
			continue
		}
		for _, s := range sources {
			for _, imp := range s.internalImports() {
				switch to := groupOf(imp); {
				case to == "":
					problems = append(problems, fmt.Sprintf("%s: imports %s, which is in no group", s.path, imp))
				case !s.mayImport(imp):
					problems = append(problems, fmt.Sprintf(
						"%s: imports %s, but group %s must not import the later group %s", s.path, imp, from, to))
				}
			}
		}
	}
	slices.Sort(problems)
	return problems
}

// serverProblems finds protocol servers that depend on each other, directly or indirectly.
func serverProblems(t *tree) (problems []string) {
	pkgs := t.packages()
	for _, server := range protocolServers {
		for _, dep := range reachable(pkgs, server) {
			for _, other := range protocolServers {
				if other != server && within(dep, other) {
					problems = append(problems, fmt.Sprintf(
						"%s: links %s; move the code that protocol servers share to an earlier group", server, dep))
				}
			}
		}
	}
	return problems
}

// apiProblems finds protocol servers that reach past the request API.
func apiProblems(t *tree) (problems []string) {
	pkgs := t.packages()
	for _, server := range protocolServers {
		for _, s := range pkgs[server] {
			if s.test {
				continue
			}
			for _, imp := range s.internalImports() {
				if imp != "internal/server/api" && slices.Contains(behindAPI, groupOf(imp)) {
					problems = append(problems, fmt.Sprintf("%s: imports %s; use or extend internal/server/api instead", s.path, imp))
				}
			}
		}
	}
	slices.Sort(problems)
	return problems
}

// nodeProblems finds components of the broker that import the package which assembles them.
func nodeProblems(t *tree) (problems []string) {
	const node = "internal/broker/node"
	for pkg, sources := range t.packages() {
		for _, s := range sources {
			if groupOf(pkg) == "broker" && !s.test && slices.Contains(s.internalImports(), node) {
				problems = append(problems, fmt.Sprintf("%s: imports %s; take what it needs in a Config, which node fills in", s.path, node))
			}
		}
	}
	slices.Sort(problems)
	return problems
}

// clientProblems finds broker packages that the client depends on.
func clientProblems(t *tree) (problems []string) {
	for _, dep := range reachable(t.packages(), "client") {
		if slices.Contains(brokerGroups, groupOf(dep)) {
			problems = append(problems, fmt.Sprintf("client: links %s, which is part of the broker", dep))
		}
	}
	return problems
}

// kafkaProblems finds franz-go in the packages that users' programs link, and in the request API and below.
func kafkaProblems(t *tree) (problems []string) {
	pkgs := t.packages()
	for _, pkg := range []string{".", "client", "jobs", "quiretest", "internal/server/api"} {
		for _, dep := range reachable(pkgs, pkg) {
			for _, s := range pkgs[dep] {
				if !s.test && slices.ContainsFunc(s.imports(), func(imp string) bool { return within(imp, "github.com/twmb/franz-go") }) {
					problems = append(problems, fmt.Sprintf("%s: links franz-go through %s; only the Kafka server and the import may", pkg, s.path))
				}
			}
		}
	}
	slices.Sort(problems)
	return slices.Compact(problems)
}

// faultProblems finds programs and public packages that depend on the testing group, which has all fault
// injection.
func faultProblems(t *tree) (problems []string) {
	pkgs := t.packages()
	for pkg := range pkgs {
		if within(pkg, "internal") {
			continue
		}
		for _, dep := range reachable(pkgs, pkg) {
			if groupOf(dep) == "testing" {
				problems = append(problems, fmt.Sprintf("%s: links %s, which is only for tests", pkg, dep))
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
