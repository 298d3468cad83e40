// Command cmd runs the cluster simulation for a sequence of seeds. For each failing seed it prints a command
// that replays the run with a trace.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/sim"
)

// job holds the command-line options.
type job struct {
	cfg         sim.Config
	from, seeds uint64
	limit       time.Duration
	first       bool
}

func main() {
	var j job
	flag.Uint64Var(&j.seeds, "seeds", 100, "number of seeds to run")
	flag.Uint64Var(&j.from, "from", 1, "first seed")
	flag.DurationVar(&j.limit, "for", 0, "start no new seed after this time; 0 means no limit")
	flag.BoolVar(&j.first, "first", false, "stop at the first failing seed")
	flag.DurationVar(&j.cfg.Faults, "faults", time.Minute, "length of the fault phase, in simulated time")
	flag.Func("type", "topic type: log, cache or counter; the default is log, or the type that -broken needs", func(s string) (err error) {
		j.cfg.Type, err = catalog.ParseTopicType(s)
		return err
	})
	flag.StringVar(&j.cfg.Broken, "broken", "", "name of a rule to disable")
	flag.StringVar(&j.cfg.Scenario, "scenario", "", fmt.Sprintf("mix of faults, one of %q; the default has all faults", sim.Scenarios()))
	flag.BoolVar(&j.cfg.Trace, "trace", false, "print the events before a violation")
	rules := flag.Bool("rules", false, "list the rules that -broken accepts; replication and leader rules need go run -tags guards")
	flag.Parse()
	if *rules {
		for _, r := range sim.Rules() {
			fmt.Println(r)
		}
		return
	}
	debug.SetGCPercent(800) // runs are short and have a small live heap
	if !j.run() {
		os.Exit(1)
	}
}

// run simulates the seeds and reports whether all of them passed.
func (j *job) run() bool {
	began := time.Now()
	var sum sim.Counts
	var ran, failed uint64
	for ; ran < j.seeds && (j.limit == 0 || time.Since(began) < j.limit) && !(j.first && failed > 0); ran++ {
		j.cfg.Seed = j.from + ran
		counts, err := sim.Run(j.cfg)
		sum.Add(counts)
		if err != nil {
			failed++
			j.printFailure(err)
		}
	}
	took := time.Since(began)
	fmt.Printf("%d seeds from %d, %d failed; %v, %v per seed\n%v\n", ran, j.from, failed, took.Round(time.Millisecond),
		(took / time.Duration(max(ran, 1))).Round(time.Microsecond), sum)
	return failed == 0
}

func (j *job) printFailure(err error) {
	var v *sim.Violation
	if errors.As(err, &v) {
		for _, line := range v.Trace {
			fmt.Println(line)
		}
	}
	tags := ""
	if sim.NeedsTag(j.cfg.Broken) {
		tags = "-tags guards "
	}
	options := ""
	if j.cfg.Type != 0 {
		options = "-type " + j.cfg.Type.String() + " "
	}
	if j.cfg.Scenario != "" {
		options += "-scenario " + j.cfg.Scenario + " "
	}
	fmt.Printf("%v\n\treplay it: go run %s./internal/testing/sim/cmd -seeds 1 -from %d %s-faults %v -broken %q -trace\n",
		err, tags, j.cfg.Seed, options, j.cfg.Faults, j.cfg.Broken)
}
