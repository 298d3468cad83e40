// Package testscale decides how much a test repeats itself.
//
// By default every test runs, but randomized tests use few seeds, so that `go test ./...` stays quick. With
// QUIRE_LONG=1 they use all their seeds, rounds and sizes. .ci/soak sets it, and so does the mutant runner.
package testscale

import (
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
)

// Long reports whether the long counts apply. They never do under the race detector, which is about ten times
// slower.
func Long() bool { return os.Getenv("QUIRE_LONG") == "1" && !Race() }

// Pick returns long in a long run, and short otherwise.
func Pick[T any](short, long T) T {
	if Long() {
		return long
	}
	return short
}

// Race reports whether the test binary was built with the race detector.
func Race() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// Overlap raises the default of go test's -parallel flag to at least n. It is for packages whose parallel tests
// mostly wait for real timeouts, and must be called from TestMain before the flags are parsed. Under the race
// detector the tests need more CPU, so n is halved.
func Overlap(n int) {
	if Race() {
		n /= 2
	}
	if err := flag.Set("test.parallel", strconv.Itoa(max(n, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
}
