//go:build guards

package sim

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// searchVariable is the environment variable that makes the test search for new seeds for all rules and write
// them out.
const searchVariable = "QUIRE_SIM_SEARCH"

// searched is the maximum number of seeds tried for each disabled rule.
const searched = 1000

const (
	guardFile = "testdata/guards.txt"
	evidence  = "../../../docs/rules.md"
)

// elsewhere lists the rules whose removal this simulation does not detect within the search limit, each with
// the test that covers it instead.
var elsewhere = map[string]string{
	"C5 a context of a read is used once":               "multiraft.TestReadContextsAreUnique",
	"R4 how the segment ended is read from the catalog": "the simulation of internal/replication/quorum",
	"R6 the promise is durable before the answer":       "the simulation of internal/replication/quorum",
	"K7 what leaves the log leaves the index":           "leader.TestDiskFullRollsBackKeyIndex",
	"R9 a refusal is current":                           "leader.TestRejectionWithoutLeaseWaitsForCommit",
}

// guard is a rule and the first seed that fails when the rule is disabled.
type guard struct {
	rule   string
	seed   uint64
	broken string // the first invariant violated
}

func TestEachRuleIsNeeded(t *testing.T) {
	known := readGuards(t)
	search := os.Getenv(searchVariable) != ""
	for _, name := range Rules() {
		i := slices.IndexFunc(known, func(g guard) bool { return g.rule == name })
		switch {
		case search:
		case i < 0:
			if elsewhere[name] == "" {
				t.Errorf("%q has no seed; %s=1 go test -tags guards ./internal/testing/sim looks for one", name, searchVariable)
			}
		default:
			g := known[i]
			if _, err := Run(Config{Seed: g.seed, Faults: shortFaults, Broken: name}); err == nil {
				t.Errorf("seed %d does not notice any more that %q is not kept; %s=1 go test -tags guards ./internal/testing/sim looks for another one",
					g.seed, name, searchVariable)
			}
		}
	}
	if search {
		known = searchSeeds(t, Rules())
	}
	checkGuardTable(t, known, search)
}

func searchSeeds(t *testing.T, rules []string) (found []guard) {
	for _, name := range rules {
		if elsewhere[name] != "" {
			continue
		}
		g := guard{rule: name}
		first := uint64(1)
		if strings.HasPrefix(name, "C3 ") {
			first = firstSharded
		}
		for seed := first; seed < first+searched && g.seed == 0; seed++ {
			if _, err := Run(Config{Seed: seed, Faults: shortFaults, Broken: name}); err != nil {
				g.seed, g.broken = seed, invariant(err)
			}
		}
		t.Logf("%s: seed %d, %s", name, g.seed, g.broken)
		if g.seed == 0 {
			t.Errorf("%q: none of %d seeds notices that it is not kept", name, searched)
			continue
		}
		found = append(found, g)
	}
	return found
}

var namedFirst = regexp.MustCompile(`^seed \d+: (I\d+|[RSPCK]\d*):`)

// invariant returns the name of the invariant that err reports as violated.
func invariant(err error) string {
	if m := namedFirst.FindStringSubmatch(err.Error()); m != nil {
		return m[1]
	}
	if strings.Contains(err.Error(), "no progress") {
		return "progress"
	}
	return "a core stops"
}

func readGuards(t *testing.T) (list []guard) {
	b, err := os.ReadFile(guardFile)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		var g guard
		parts := strings.Split(strings.TrimSpace(line), "\t")
		if len(parts) != 3 {
			t.Fatalf("%s has %q", guardFile, line)
		}
		if _, err := fmt.Sscan(parts[1], &g.seed); err != nil {
			t.Fatal(err)
		}
		g.rule, g.broken = parts[0], parts[2]
		list = append(list, g)
	}
	return list
}

// checkGuardTable compares list with the table in docs/rules.md. If they differ and write is set, it rewrites
// the table and the seed file.
func checkGuardTable(t *testing.T, list []guard, write bool) {
	var file, table bytes.Buffer
	table.WriteString("| rule | seed | broken |\n|---|---|---|\n")
	for _, g := range list {
		fmt.Fprintf(&file, "%s\t%d\t%s\n", g.rule, g.seed, g.broken)
		fmt.Fprintf(&table, "| %s | %d | %s |\n", g.rule, g.seed, g.broken)
	}
	doc, err := os.ReadFile(evidence)
	if err != nil {
		t.Fatal(err)
	}
	const head = "### Whole clusters\n"
	before, section, ok := bytes.Cut(doc, []byte(head))
	at := bytes.Index(section, []byte("| rule | seed | broken |"))
	if !ok || at < 0 {
		t.Fatalf("%s has no table under %q", evidence, head)
	}
	end := at + bytes.Index(section[at:], []byte("\n\n")) + 1
	if bytes.Equal(section[at:end], table.Bytes()) {
		return
	}
	if !write {
		t.Errorf("the table of guards in %s is another one; %s=1 writes it", evidence, searchVariable)
		return
	}
	next := slices.Concat(before, []byte(head), section[:at], table.Bytes(), section[end:])
	if err := os.WriteFile(evidence, next, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(guardFile, file.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}
