package storage_test

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/testing/testscale"
)

// TestHistories runs random, seeded histories of a store on a faulty disk. These environment variables control
// it:
//
//	QUIRE_CRASH_SEEDS   number of histories; default 200, or 2000 with QUIRE_LONG=1
//	QUIRE_CRASH_FIRST   first seed; default 1
//	QUIRE_CRASH_TRACE   print the trace of every history, not only of failed ones
//
// QUIRE_CRASH_SITES, QUIRE_CRASH_FLIPS, QUIRE_CRASH_REPAIRS and QUIRE_CRASH_RECOVERIES make the other crash
// tests more thorough.
//
// A failure prints its seed, its trace and the command to replay it.
func TestHistories(t *testing.T) {
	oneProcessor(t)
	first, n := uint64(env(t, "QUIRE_CRASH_FIRST", 1)), env(t, "QUIRE_CRASH_SEEDS", testscale.Pick(200, 2000))
	tally := &tally{counts: map[string]int{}}
	failures := 0
	for seed := first; seed < first+uint64(n) && failures < 5; seed++ {
		if !t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { history(t, seed, tally) }) {
			failures++
		}
	}
	t.Logf("%d histories: %v", n, tally)
	if n >= 1000 && failures == 0 {
		checkCoverage(t, tally)
	}
}

// history runs one history. If it fails, it is run again with tracing.
func history(t *testing.T, seed uint64, tally *tally) {
	var story strings.Builder
	var told *strings.Builder
	if os.Getenv("QUIRE_CRASH_TRACE") != "" {
		told = &story
	}
	err := inBubble(t, seed, told, tally)
	if err != nil && told == nil {
		if again := inBubble(t, seed, &story, tally); fmt.Sprint(again) != fmt.Sprint(err) {
			fmt.Fprintf(&story, "the second run ended otherwise: %v\n", again)
		}
	}
	if err != nil {
		t.Errorf("%v\nReplay: QUIRE_CRASH_FIRST=%d QUIRE_CRASH_SEEDS=1 "+
			"go test ./internal/storage -run TestHistories -v", err, seed)
	}
	if story.Len() > 0 {
		t.Logf("the story:\n%s", &story)
	}
}

// inBubble runs a history in a synctest bubble, so that timers take no real time and a hung store is detected.
func inBubble(t *testing.T, seed uint64, story *strings.Builder, tally *tally) (err error) {
	synctest.Test(t, func(*testing.T) {
		var w *world
		if story == nil {
			w = newWorld(seed, nil, tally)
		} else {
			w = newWorld(seed, story, tally)
		}
		err = w.run()
		w.cleanup()
	})
	return err
}

// cleanup stops a store that a failed history left running.
func (w *world) cleanup() {
	w.disk.Freeze()
	if w.store != nil {
		w.store.Close() //nolint:errcheck // the history has ended
	}
}

// oneProcessor sets GOMAXPROCS to 1, so that goroutine order, and thus each seed's history, is reproducible.
func oneProcessor(t *testing.T) {
	before := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

func env(t *testing.T, name string, otherwise int) int {
	v := os.Getenv(name)
	if v == "" {
		return otherwise
	}
	n, err := strconv.Atoi(v)
	if err != nil || n < 0 {
		t.Fatalf("%s=%q is not a non-negative integer", name, v)
	}
	return n
}

// checkCoverage fails the test if the histories exercised any of the expected events too rarely.
func checkCoverage(t *testing.T, tally *tally) {
	for _, what := range []string{
		"append done", "append unknown", "append refused", "seal done", "cut done", "create done", "delete done",
		"create unknown", "delete unknown", "seal unknown", "cut unknown",
		"power cut", "kill", "close", "stopped for ever", "doubt resolved", "failed open",
		"failed write", "failed syncdata", "failed sync", "failed syncdir", "failed rename", "failed create",
		"failed read", "deferred write",
		"journal round", "direct round", "round of both ways", "disk_full", "journal_files", "checkpoint sync",
	} {
		if tally.counts[what] < 5 {
			t.Errorf("only %d times: %s", tally.counts[what], what)
		}
	}
}
