package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// seedTest is the test that runs random faults. All other tests are scripts.
	seedTest = "TestSeed"
	// maxFailureLines limits the output for one failure without --trace.
	maxFailureLines = 40
	// dumpTimeout is how long a hung run may take to print its goroutines.
	dumpTimeout = 5 * time.Second
)

// resultDigest matches the last line of a finished simulation.
var resultDigest = regexp.MustCompile(`(?m)^RESULT .* digest=(\w+)$`)

// job is one test under one seed.
type job struct {
	test string
	seed uint64
}

func (j job) String() string {
	if j.test == seedTest {
		return fmt.Sprint("seed ", j.seed)
	}
	return fmt.Sprint(j.test, " seed ", j.seed)
}

// result is the outcome of a job.
type result struct {
	output, digest string
	failure        string // empty if the job passed
}

// runner runs jobs in parallel. Each needs a fresh process, because pools and caches of an earlier run would change its
// schedule.
type runner struct {
	options
	program string

	mu             sync.Mutex // guards the fields below
	out            io.Writer
	passed, failed int
	combined       pairSet
}

// runAll runs the selected tests under all seeds. It returns errRunsFailed if any of them fails.
func (r *runner) runAll(ctx context.Context) error {
	tests, err := r.selectTests(ctx)
	if err != nil {
		return err
	}
	r.combined = pairSet{}
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(r.jobs)
	for i := uint64(0); i < r.seeds && running.Err() == nil; i++ {
		for _, test := range tests {
			group.Go(func() error { return r.run(running, job{test, r.from + i}) })
		}
	}
	if group.Wait() != nil {
		fmt.Fprintf(r.out, "stopped at the first failure, after %d of %d runs\n", r.passed+r.failed, r.seeds*uint64(len(tests)))
	}
	if r.pairs && ctx.Err() == nil {
		possible, err := r.possiblePairs(ctx)
		if err != nil {
			return err
		}
		r.combined.reportMissing(r.out, possible)
	}
	fmt.Fprintf(r.out, "%d passed, %d failed\n", r.passed, r.failed)
	if r.failed > 0 {
		return errRunsFailed
	}
	return context.Cause(ctx)
}

// selectTests returns the names of the tests to run. Listing them also makes the program validate the reduction flags.
func (r *runner) selectTests(ctx context.Context) ([]string, error) {
	out, err := exec.CommandContext(ctx, r.program, append([]string{"-test.list=^Test"}, r.reduction...)...).CombinedOutput()
	if err != nil {
		if reason, _, _ := strings.Cut(string(out), "\n"); reason != "" {
			return nil, errors.New(reason)
		}
		return nil, fmt.Errorf("cannot run the simulation: %w", err)
	}
	tests := strings.Fields(string(out))
	if !slices.Contains(tests, seedTest) {
		return nil, fmt.Errorf("%s is not the simulation; create it with --build", r.program)
	}
	if r.scripts == nil {
		return []string{seedTest}, nil
	}
	tests = slices.DeleteFunc(tests, func(name string) bool { return name == seedTest || !r.scripts.MatchString(name) })
	if len(tests) == 0 {
		return nil, fmt.Errorf("no script matches %q; see %s/script_*_test.go", r.scripts, packageDir)
	}
	return tests, nil
}

// run executes and reports one job. It returns an error if the remaining jobs must be canceled.
func (r *runner) run(ctx context.Context, j job) error {
	res := r.execute(ctx, j, r.trace)
	if r.replay && res.digest != "" {
		// One of the two runs is traced, which must make no difference.
		if again := r.execute(ctx, j, !r.trace); again.digest != res.digest || again.failure != res.failure {
			res.failure = fmt.Sprintf("the replay differs: digest %q, then %q", res.digest, again.digest)
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	r.report(j, res)
	if r.failFast && res.failure != "" {
		return errRunsFailed
	}
	return nil
}

// execute runs a job's process to its end.
func (r *runner) execute(ctx context.Context, j job, trace bool) result {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	args := []string{"-test.run=^" + j.test + "$", fmt.Sprint("-seed=", j.seed), fmt.Sprint("-trace=", trace)}
	if r.generations != 0 {
		args = append(args, fmt.Sprint("-generations=", r.generations))
	}
	cmd := exec.CommandContext(ctx, r.program, append(args, r.reduction...)...)
	cmd.Env = append(cmd.Environ(), "GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=off", "GODEBUG=gcshrinkstackoff=1")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) }
	cmd.WaitDelay = dumpTimeout
	out, err := cmd.CombinedOutput()
	res := result{output: string(out)}
	for _, match := range resultDigest.FindAllStringSubmatch(res.output, -1) {
		res.digest += match[1]
	}
	switch {
	case err != nil && ctx.Err() != nil:
		res.failure = fmt.Sprintf("still running after %v of real time", r.timeout)
	case err != nil && strings.Contains(res.output, "VIOLATION "):
		res.failure = "violation"
	case err != nil:
		res.failure = err.Error()
	case res.digest == "":
		res.failure = "the test ran no simulation"
	}
	return res
}

func (r *runner) report(j job, res result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.trace || r.verbose {
		fmt.Fprint(r.out, res.output)
	}
	r.combined.addRuns(res.output)
	if res.failure == "" {
		r.passed++
		return
	}
	r.failed++
	fmt.Fprintf(r.out, "FAIL %v: %s\n", j, res.failure)
	if !r.trace && !r.verbose {
		lines := strings.Split(strings.TrimSpace(res.output), "\n")
		for _, line := range lines[:min(len(lines), maxFailureLines)] {
			fmt.Fprintln(r.out, "   ", line)
		}
	}
	fmt.Fprintln(r.out, "    replay:", r.replayCommand(j))
}
