package multiraft

import (
	"fmt"
	"os"
	"reflect"
	"runtime/debug"
	"strconv"
	"testing"

	"github.com/quirelog/quire/internal/testing/testscale"
)

// seedVariable is the environment variable that selects a single seed, and prints a stack trace on failure.
const seedVariable = "QUIRE_CONSENSUS_SEED"

// steps is the number of steps for each seed.
const steps = 8000

// run simulates a period of faults followed by recovery, and returns an error if an invariant is violated.
func run(seed uint64, steps int) (c counts, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%v", r)
			if os.Getenv(seedVariable) != "" {
				err = fmt.Errorf("%v\n%s", r, debug.Stack())
			}
		}
	}()
	s := newSim(seed)
	for range steps {
		s.step()
	}
	err = s.settle()
	return s.counts, err
}

func TestManyGroupsKeepInvariantsUnderFaults(t *testing.T) {
	first, last := uint64(1), testscale.Pick[uint64](20, 120)
	if env := os.Getenv(seedVariable); env != "" {
		n, err := strconv.ParseUint(env, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		first, last = n, n
	}
	var sum counts
	for seed := first; seed <= last; seed++ {
		c, err := run(seed, steps)
		if err != nil {
			t.Errorf("seed %d: %v\n\treplay it: %s=%d go test ./internal/metadata/multiraft -run %s", seed, err, seedVariable, seed, t.Name())
		}
		to, from := reflect.ValueOf(&sum).Elem(), reflect.ValueOf(c)
		for i := range to.NumField() {
			to.Field(i).SetInt(to.Field(i).Int() + from.Field(i).Int())
		}
	}
	t.Logf("%+v", sum)
	for i, v := range reflect.ValueOf(sum).Fields() {
		if testscale.Long() && first != last && v.Int() == 0 {
			t.Errorf("no run covered: %s", i.Name)
		}
	}
}
