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
	flag.Uint64Var(&j.seeds, "seeds", 100, "how many seeds to run")
	flag.Uint64Var(&j.from, "from", 1, "the first of them")
	flag.DurationVar(&j.limit, "for", 0, "begin no seed after so long; 0 is no limit")
	flag.BoolVar(&j.first, "first", false, "stop at the first seed that breaks a promise")
	flag.DurationVar(&j.cfg.Faults, "faults", time.Minute, "for how long there are faults, in simulated time")
	flag.Func("type", "log, cache or counter: what the topic is; default log, or what the broken rule is about", func(s string) (err error) {
		j.cfg.Type, err = catalog.ParseTopicType(s)
		return err
	})
	flag.StringVar(&j.cfg.Broken, "broken", "", "a rule that is not kept")
	flag.BoolVar(&j.cfg.Trace, "trace", false, "print what happened before a promise was broken")
	rules := flag.Bool("rules", false, "list the rules that -broken knows; those of the replication need go run -tags guards")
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
	fmt.Printf("%d seeds from %d on, %d broke a promise; %v, %v a seed\n%v\n", ran, j.from, failed, took.Round(time.Millisecond),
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
	typ := ""
	if j.cfg.Type != 0 {
		typ = "-type " + j.cfg.Type.String() + " "
	}
	fmt.Printf("%v\n\treplay it: go run %s./internal/testing/sim/cmd -seeds 1 -from %d %s-faults %v -broken %q -trace\n",
		err, tags, j.cfg.Seed, typ, j.cfg.Faults, j.cfg.Broken)
}
