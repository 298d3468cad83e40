package quorum

import (
	"fmt"
	"os"
	"reflect"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/testing/testscale"
)

// seedVariable is the environment variable that selects a single seed, and prints its trace on failure.
const seedVariable = "QUIRE_QUORUM_SEED"

// countVariable is the environment variable that overrides the number of seeds.
const countVariable = "QUIRE_QUORUM_SEEDS"

const faulty = 10 * time.Second // simulated time during which faults are injected

// run simulates a period of faults followed by recovery, and returns an error if an invariant is violated.
func run(seed uint64, tracing bool) (c counts, err error) {
	var s *sim
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%v", r)
			if _, ours := r.(string); !ours || strings.HasPrefix(fmt.Sprint(r), "quorum:") {
				err = fmt.Errorf("%v\n%s", r, debug.Stack())
			}
		}
		if err != nil && tracing && s != nil {
			err = fmt.Errorf("%w\n%s", err, strings.Join(s.trace, "\n"))
		}
	}()
	s = newSim(seed)
	s.tracing = tracing
	s.run(Instant(faulty))
	err = s.settle()
	return s.counts, err
}

func TestRangeKeepsInvariantsUnderFaults(t *testing.T) {
	first, last := uint64(1), testscale.Pick[uint64](40, 300)
	env := os.Getenv(seedVariable)
	if many := os.Getenv(countVariable); many != "" {
		n, err := strconv.ParseUint(many, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		last = n
	}
	if env != "" {
		n, err := strconv.ParseUint(env, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		first, last = n, n
	}
	var sum counts
	for seed := first; seed <= last; seed++ {
		c, err := run(seed, env != "")
		if err != nil {
			t.Errorf("seed %d: %v\n\treplay it with its trace: %s=%d go test ./internal/replication/quorum -run %s", seed, err, seedVariable, seed, t.Name())
		}
		sum.add(&c)
	}
	t.Logf("%+v", sum)
	if env != "" || !testscale.Long() {
		return
	}
	v := reflect.ValueOf(sum)
	for i := range v.NumField() {
		if v.Field(i).Int() == 0 {
			t.Errorf("no run had the event %s", v.Type().Field(i).Name)
		}
	}
}

func (c *counts) add(d *counts) {
	to, from := reflect.ValueOf(c).Elem(), reflect.ValueOf(d).Elem()
	for i := range to.NumField() {
		to.Field(i).SetInt(to.Field(i).Int() + from.Field(i).Int())
	}
}
