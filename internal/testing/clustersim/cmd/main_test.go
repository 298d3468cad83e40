package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestMain lets the test binary stand in for the simulation.
func TestMain(m *testing.M) {
	if os.Getenv("FAKE_SIMULATION") == "" {
		os.Exit(m.Run())
	}
	has := func(arg string) bool { return slices.Contains(os.Args, arg) }
	switch {
	case has("-test.list=^Test"):
		fmt.Println("TestSeed\nTestFirst\nTestSecond")
	case has(fmt.Sprint("-sample-plans=", sampledPlans)):
		fmt.Println("FEATURES a b c\nFEATURES c d")
	case has("-seed=2"):
		fmt.Println("FEATURES b a\nRESULT failed=0 digest=a")
	case has("-seed=3"):
		fmt.Println("VIOLATION seed=3 duplicate")
		os.Exit(1)
	case has("-seed=5"):
		panic("broken invariant")
	case has("-seed=6") && has("-trace=true"):
		fmt.Println("RESULT failed=0 digest=b")
	default:
		fmt.Println("RESULT failed=0 digest=a")
	}
}

func TestRunnerReportsOutcomes(t *testing.T) {
	t.Setenv("FAKE_SIMULATION", "1")
	for _, c := range []struct {
		args, want string
		err        error
	}{
		{"--seeds 2 --replay", "2 passed, 0 failed\n", nil},
		{"--seeds 2 --pairs", "3 of 4 possible pairs of features were never combined\n    c with a, b, d\n2 passed", nil},
		{"--scripts --seeds 2", "4 passed, 0 failed\n", nil},
		{"--seeds 4 --faults kill", "replay: tools/simulate --from 3 --seeds 1 --faults kill --trace\n3 passed, 1 failed\n", errRunsFailed},
		{"--from 3 --scripts Sec", "--scripts '^TestSecond$' --trace\n0 passed, 1 failed\n", errRunsFailed},
		{"--seeds 9 --fail-fast --jobs 1", "after 3 of 9 runs\n2 passed, 1 failed\n", errRunsFailed},
		{"--from 5", "panic: broken invariant", errRunsFailed},
		{"--from 6 --replay", "the replay differs", errRunsFailed},
		{"--timeout 1ns", "still running after 1ns", errRunsFailed},
	} {
		var out strings.Builder
		err := simulate(t.Context(), append(strings.Fields(c.args), "--binary", os.Args[0]), &out)
		if !errors.Is(err, c.err) || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: got error %v and\n%s\nwant %v and %q", c.args, err, &out, c.err, c.want)
		}
	}
}

func TestBadOptionsAreRejected(t *testing.T) {
	t.Setenv("FAKE_SIMULATION", "1")
	for args, want := range map[string]string{
		"--seeds 0":                             "--seeds must be positive",
		"--seeds many":                          `invalid value "many"`,
		"--from 18446744073709551615 --seeds 2": "must fit in 64 bits",
		"--jobs 0":                              "--jobs must be positive",
		"--scripts (":                           "missing closing )",
		"--scripts Third":                       `no script matches "Third"`,
		"--scripts --nodes 5":                   "--nodes applies only to random faults",
		"--scripts --pairs":                     "--pairs applies only to random faults",
		"--overlay mutant.json":                 "cannot be combined",
		"7":                                     `unexpected argument "7"`,
	} {
		err := simulate(t.Context(), append(strings.Fields(args), "--binary", os.Args[0]), t.Output())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}

func TestUnknownRuntimeIsRejected(t *testing.T) {
	if err := checkGoVersion("go1.99.0"); err == nil || !strings.Contains(err.Error(), "install "+supportedGo) {
		t.Errorf("got %v for an unknown release", err)
	}
	src := t.TempDir()
	if err := os.WriteFile(filepath.Join(src, "proc.go"), []byte("func renamed() {"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := applyEdits(src, []edit{insertAfter("proc.go", "func retake() {", "return")})
	if err == nil || !strings.Contains(err.Error(), "proc.go of this Go version has no match") {
		t.Errorf("got %v for an edit that does not apply", err)
	}
}
