package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"github.com/quirelog/quire/internal/cli/bench"
)

const (
	// flatWindow is the number of runs whose median is compared with that of the same number before them.
	flatWindow = 3
	// flatTolerance is the largest fall in CPU time per record, and the largest share of the compilers, of a warm JVM.
	flatTolerance = 0.05
)

// warmUp is the record of the runs that warmed the JVMs for one shape.
type warmUp struct {
	runs []eventResult
	took time.Duration
}

// warm repeats run until the JVMs are warm or the limit has passed, and at least once.
func warm(limit time.Duration, run func() (eventResult, error)) (w warmUp, err error) {
	for start := time.Now(); len(w.runs) == 0 || !w.flat() && w.took < limit; w.took = time.Since(start) {
		r, err := run()
		if err != nil {
			return w, err
		}
		w.runs = append(w.runs, r)
	}
	return w, nil
}

// flat reports whether the CPU time per record has stopped falling. That alone would accept the plateau on which a JVM
// stays while its compilers work through their queue, so they must also be almost idle.
func (w warmUp) flat() bool {
	n := len(w.runs)
	if n < 2*flatWindow {
		return false
	}
	earlier, last := w.runs[n-2*flatWindow:n-flatWindow], w.runs[n-flatWindow:]
	falls := func(cost func(eventResult) float64) bool {
		return bench.Median(valuesOf(last, cost)) < (1-flatTolerance)*bench.Median(valuesOf(earlier, cost))
	}
	return !falls(eventResult.writeCPU) && !falls(eventResult.readCPU) && compilerShare(last) <= flatTolerance
}

func (w warmUp) String() string {
	outcome := "flat"
	if !w.flat() {
		outcome = "NOT FLAT, which favours Quire (raise -warm-up),"
	}
	return fmt.Sprintf("%s after %d runs in %s; CPU per write went from %.3f to %.3f µs", outcome, len(w.runs),
		w.took.Round(time.Second), w.runs[0].writeCPU(), w.runs[len(w.runs)-1].writeCPU())
}

// compilerShare returns the median fraction of the brokers' CPU time that went to compiling.
func compilerShare(runs []eventResult) float64 {
	return bench.Median(valuesOf(runs, func(r eventResult) float64 {
		return float64(r.compiling) / float64(max(r.write.cpu+r.read.cpu, 1))
	}))
}

// cpuTime returns the CPU time of all nodes so far, and the part of it that JVMs spent in their compilers.
func (d deployment) cpuTime() (total, compiling time.Duration, err error) {
	for _, n := range d {
		cpu, _, err := processUsage(n.pid)
		if err != nil {
			return 0, 0, err
		}
		compiler, err := compilerTime(n.pid)
		if err != nil {
			return 0, 0, err
		}
		total, compiling = total+cpu, compiling+compiler
	}
	return total, compiling, nil
}

// compilerTime returns the CPU time of HotSpot's compiler threads. Linux truncates their names.
func compilerTime(pid int) (total time.Duration, err error) {
	threads, err := procfs.AllThreads(pid)
	for _, thread := range threads {
		if stat, err := thread.Stat(); err == nil && strings.Contains(stat.Comm, " CompilerThre") { // other threads may have exited
			total += time.Duration(stat.CPUTime() * float64(time.Second))
		}
	}
	return total, err
}
