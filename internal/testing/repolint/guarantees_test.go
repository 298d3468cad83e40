package repolint

import (
	"fmt"
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const guaranteesIndex = "internal/testing/repolint/GUARANTEES.md"

// A guarantee is one section of the guarantee index: a heading that starts with its ID, a statement, and a list
// of proofs.
type guarantee struct {
	id, statement string
	line          int
	proofs        []proof
}

// A proof is a test that demonstrates a guarantee. It may name a mutant, a patch that breaks the guarantee and
// must make the test fail.
type proof struct {
	// pkg is the package directory ("." for the root), test is the function name, and sub is an optional
	// subtest.
	pkg, test, sub string
	// unit is set if the test does not go through a user-facing interface.
	unit   bool
	mutant string
	line   int
}

// simulationPackage holds the whole-broker simulation. Its tests are scripts, which tools/simulate builds and runs.
const simulationPackage = "internal/testing/clustersim"

// blackBoxPackages lists the packages whose tests use the broker as users do. Tests in any other package must
// be marked as unit tests on the page.
var blackBoxPackages = []string{
	".", "client", "internal/cli", "internal/server/daemon", "internal/cli/demo", "internal/server/http",
	"internal/server/native", "internal/server/redis", "internal/testing/e2e", simulationPackage,
}

var (
	guaranteeHeading = regexp.MustCompile(`^### ([A-Z]+[0-9]+)\b`)
	proofLine        = regexp.MustCompile("^- `([^`]+)`( \\(unit\\))?(?:, mutant `([^`]+)`)?$")
	proofName        = regexp.MustCompile(`^([a-z0-9/_.]+)\.((?:Test|Fuzz|Example)\w*)(?:/([\w.-]+))?$`)
)

// seededSimulation matches the names of the tests that draw a schedule of faults from a seed. Any change shifts those
// schedules, so such a test may stop reaching a mutant.
var seededSimulation = regexp.MustCompile(`UnderFaults$|^TestSimulation|^TestSeeds?$`)

// TestGuaranteesHaveTestsAndMutants checks that every documented guarantee cites an existing test and a mutant.
func TestGuaranteesHaveTestsAndMutants(t *testing.T) {
	report(t, guaranteeProblems(repository(t)))
}

// ruleID matches the ID of a rule or guarantee. ruleRow matches a table row in docs/internals/rules.md that defines IDs.
var (
	ruleID  = regexp.MustCompile(`\b[BCDIKLPQRST][0-9]{1,2}\b`)
	ruleRow = regexp.MustCompile(`(?m)^\| ([A-Z][0-9]+(?:, [A-Z][0-9]+)*) \|`)
)

// TestCitedRuleIDsAreDefined checks that every ID cited in a comment or document is defined on the rules page or
// the guarantee index.
func TestCitedRuleIDsAreDefined(t *testing.T) {
	tree := repository(t)
	defined := map[string]bool{"P50": true, "P99": true} // quantiles
	for _, row := range ruleRow.FindAllStringSubmatch(string(tree.files["docs/internals/rules.md"]), -1) {
		for _, id := range strings.Split(row[1], ", ") {
			defined[id] = true
		}
	}
	guarantees, _ := parseGuarantees(string(tree.files[guaranteesIndex]))
	for _, p := range guarantees {
		defined[p.id] = true
	}
	check := func(where, text string) {
		for _, id := range ruleID.FindAllString(text, -1) {
			if !defined[id] {
				t.Errorf("%s cites %s, which is defined in neither docs/internals/rules.md nor %s", where, id, guaranteesIndex)
			}
		}
	}
	for _, s := range tree.ofModule() {
		for _, group := range s.file.Comments {
			if !s.generated {
				check(tree.at(group.Pos()), group.Text())
			}
		}
	}
	for name, content := range tree.files {
		if path.Ext(name) == ".md" {
			check(name, string(content))
		}
	}
}

// TestThreatModelCitesExistingTests checks that the tests cited in docs/internals/threat-model.md exist.
func TestThreatModelCitesExistingTests(t *testing.T) {
	const page = "docs/internals/threat-model.md"
	tree := repository(t)
	exists := map[string]bool{}
	for _, s := range tree.ofModule() {
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && s.test {
				exists[f.Name.Name] = true
			}
		}
	}
	named := regexp.MustCompile("`(Test\\w+)").FindAllStringSubmatch(string(tree.files[page]), -1)
	if len(named) == 0 {
		t.Errorf("%s cites no test", page)
	}
	for _, m := range named {
		if !exists[m[1]] {
			t.Errorf("%s cites the test %s, which does not exist", page, m[1])
		}
	}
}

// parseGuarantees parses the guarantee index.
func parseGuarantees(page string) (guarantees []guarantee, problems []string) {
	var p *guarantee
	for i, line := range strings.Split(page, "\n") {
		n := i + 1
		switch {
		case strings.HasPrefix(line, "### "):
			m := guaranteeHeading.FindStringSubmatch(line)
			if m == nil {
				problems = append(problems, fmt.Sprintf("%s:%d: the heading does not start with an id", guaranteesIndex, n))
				p = nil
				continue
			}
			guarantees = append(guarantees, guarantee{id: m[1], line: n})
			p = &guarantees[len(guarantees)-1]
		case strings.HasPrefix(line, "#"):
			p = nil
		case p != nil && strings.HasPrefix(line, "- "):
			pr, err := parseProof(line, n)
			if err != nil {
				problems = append(problems, err.Error())
				continue
			}
			p.proofs = append(p.proofs, pr)
		case p != nil && strings.TrimSpace(line) != "":
			p.statement += line + " "
		}
	}
	return guarantees, problems
}

func parseProof(line string, n int) (proof, error) {
	m := proofLine.FindStringSubmatch(line)
	if m == nil {
		return proof{}, fmt.Errorf("%s:%d: the line must have the form - `package.Test` (unit), mutant `name`", guaranteesIndex, n)
	}
	name := proofName.FindStringSubmatch(m[1])
	if name == nil {
		return proof{}, fmt.Errorf("%s:%d: %s is not package.Test or package.Test/subtest", guaranteesIndex, n, m[1])
	}
	pkg := name[1]
	if pkg == "quire" {
		pkg = "."
	}
	return proof{pkg: pkg, test: name[2], sub: name[3], unit: m[2] != "", mutant: m[3], line: n}, nil
}

func guaranteeProblems(t *tree) []string {
	guarantees, problems := parseGuarantees(string(t.files[guaranteesIndex]))
	bad := func(line int, format string, args ...any) {
		problems = append(problems, fmt.Sprintf("%s:%d: ", guaranteesIndex, line)+fmt.Sprintf(format, args...))
	}
	if len(guarantees) == 0 {
		bad(1, "the index has no guarantees")
	}
	seen, used := map[string]bool{}, map[string]bool{}
	for _, p := range guarantees {
		var mutants int
		for _, pr := range p.proofs {
			if why := t.proofProblem(pr); why != "" {
				bad(pr.line, "%s: %s", p.id, why)
			}
			if pr.unit == slices.Contains(blackBoxPackages, pr.pkg) {
				bad(pr.line, "%s: a test must be marked (unit) if and only if it is outside %s", p.id, strings.Join(blackBoxPackages, ", "))
			}
			if pr.mutant == "" {
				continue
			}
			mutants++
			used[pr.mutant] = true
			if seededSimulation.MatchString(pr.test) {
				bad(pr.line, "%s: %s is a seeded simulation; cite a scripted test that kills the mutant %s", p.id, pr.test, pr.mutant)
			}
			if _, ok := t.files[mutantPath(pr.mutant)]; !ok {
				bad(pr.line, "%s: there is no mutant %s", p.id, pr.mutant)
			}
		}
		switch {
		case seen[p.id]:
			bad(p.line, "%s is defined twice", p.id)
		case p.statement == "":
			bad(p.line, "%s has no statement", p.id)
		case len(p.proofs) == 0:
			bad(p.line, "%s cites no test", p.id)
		case mutants == 0:
			bad(p.line, "%s cites no mutant", p.id)
		}
		seen[p.id] = true
	}
	for name := range t.files {
		if path.Dir(name) == mutantsDir && !used[strings.TrimSuffix(path.Base(name), ".patch")] {
			problems = append(problems, name+": no guarantee cites this mutant")
		}
	}
	return problems
}

// proofProblem returns the reason why p is not a valid proof, or "" if it is valid.
func (t *tree) proofProblem(p proof) string {
	for _, s := range t.sources {
		if s.dir != p.pkg || !s.test {
			continue
		}
		for _, d := range s.file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || f.Recv != nil || f.Name.Name != p.test {
				continue
			}
			switch {
			case skips(f):
				return p.test + " can be skipped"
			case strings.HasPrefix(p.test, "Example") && !s.hasOutput(f):
				return p.test + " has no Output comment, so it is never run"
			case constrained(&s):
				return s.path + " has a build constraint, so it may not run"
			case p.sub != "" && !t.hasSubtest(s, p):
				return fmt.Sprintf("%s has no subtest %s", p.test, p.sub)
			}
			return ""
		}
	}
	return fmt.Sprintf("there is no %s in %s", p.test, p.pkg)
}

func skips(f *ast.FuncDecl) (found bool) {
	ast.Inspect(f, func(n ast.Node) bool {
		if sel, ok := n.(*ast.SelectorExpr); ok && isSkip(sel) {
			found = true
		}
		return !found
	})
	return found
}

// hasOutput reports whether example f has an Output comment, without which go test does not run it.
func (s *source) hasOutput(f *ast.FuncDecl) bool {
	for _, c := range s.file.Comments {
		text := strings.ToLower(c.Text())
		if c.Pos() > f.Pos() && c.End() < f.End() && (strings.HasPrefix(text, "output:") || strings.HasPrefix(text, "unordered output:")) {
			return true
		}
	}
	return false
}

// systemFile matches test file names with an OS or architecture suffix.
var systemFile = regexp.MustCompile(`_(linux|darwin|windows|freebsd|amd64|arm64)_test\.go$`)

// constrained reports whether a build constraint could exclude the file from the gate and the soak.
func constrained(s *source) bool {
	if systemFile.MatchString(s.path) {
		return true
	}
	allowed := "//go:build ci"
	if s.dir == simulationPackage {
		allowed = "//go:build simruntime"
	}
	for _, c := range s.file.Comments {
		if c.Pos() > s.file.Package {
			break
		}
		for _, line := range c.List {
			if strings.HasPrefix(line.Text, "//go:build") && line.Text != allowed {
				return true
			}
		}
	}
	return false
}

// hasSubtest looks for the subtest as a script under testdata, or as a name in
// the test's file.
func (t *tree) hasSubtest(s source, p proof) bool {
	for name := range t.files {
		base := strings.TrimSuffix(path.Base(name), path.Ext(name))
		if strings.HasPrefix(name, path.Join(p.pkg, "testdata")+"/") && base == p.sub {
			return true
		}
	}
	return strings.Contains(string(s.text), `"`+strings.ReplaceAll(p.sub, "_", " ")+`"`) ||
		strings.Contains(string(s.text), `"`+p.sub+`"`)
}
