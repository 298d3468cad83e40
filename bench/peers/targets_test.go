package main

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/cli/bench"
)

func TestAlternateReversesOddRounds(t *testing.T) {
	calls := 0.0
	got, err := alternate(3, 2, func(int) (float64, error) {
		calls++
		return calls, nil
	})
	if want := [][]float64{{1, 4, 5}, {2, 3, 6}}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}

func TestSlowestFollowerHasLowestMedianRatio(t *testing.T) {
	// Node 0 has the slowest single run, but node 2 has the lower median.
	got := slowestFollower([][]float64{{10, 180, 90}, {100, 200, 100}, {50, 120, 70}}, 1).ratio()
	if want := (bench.Spread{Median: 0.6, Min: 0.5, Max: 0.7}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestTargetTableComparesRatiosWithTargets(t *testing.T) {
	rate := shape{name: "rate", unit: "/s", target: target{ratio: 0.9}}
	cost := shape{name: "cost", unit: " µs", target: target{ratio: 1.2, atMost: true}}
	pause := shape{name: "pause", unit: " ms", target: target{limit: 500}}
	rates := pairWithLast([][]float64{{900, 1800, 500}, {800, 800, 800}, {1000, 2000, 1000}})
	var out strings.Builder
	if err := printTargets(&out, []targetRow{
		{rate, "A", rates[0]},
		{rate, "B", rates[1]},
		{cost, "A", pairedRuns{[]float64{24}, []float64{2}}},
		{cost, "B", pairedRuns{[]float64{2}, []float64{2}}},
		{cost, "C", pairedRuns{[]float64{2}, []float64{0}}},
		{pause, "A", pairedRuns{[]float64{400, 400, 500}, []float64{100, 100, 100}}},
		{pause, "B", pairedRuns{[]float64{100, 100, 600}, []float64{100, 100, 100}}},
	}); err != nil {
		t.Fatal(err)
	}
	var got []string
	for line := range strings.Lines(out.String()) {
		got = append(got, strings.Join(strings.Fields(line), " "))
	}
	want := []string{
		"| rate | A | 900/s | 1000/s | 0.90 | 0.50–0.90 | ≥ 0.9 | met |",
		"| rate | B | 800/s | 1000/s | 0.80 | 0.40–0.80 | ≥ 0.9 | MISSED |",
		"| cost | A | 24.0 µs | 2.0 µs | 12.00 | 12.00–12.00 | ≤ 1.2 | MISSED |",
		"| cost | B | 2.0 µs | 2.0 µs | 1.00 | 1.00–1.00 | ≤ 1.2 | met |",
		"| cost | C | 2.0 µs | 0.0 µs | 0.00 | 0.00–0.00 | ≤ 1.2 | run too short |",
		"| pause | A | 400 ms | 100 ms | 4.00 | 4.00–5.00 | ≤ 500 ms | met |",
		"| pause | B | 100 ms | 100 ms | 1.00 | 1.00–6.00 | ≤ 500 ms | MISSED |",
	}
	if !slices.Equal(got[2:], want) {
		t.Errorf("got:\n%s\nwant:\n%s", &out, strings.Join(want, "\n"))
	}
}

func TestEveryShapeCanBeSelectedAlone(t *testing.T) {
	for _, s := range shapes() {
		if got := choose(shapes(), s.name); len(got) != 1 {
			t.Errorf("-only %s selects %d shapes", s.name, len(got))
		}
	}
}

func TestTargetsRejectsInvalidArguments(t *testing.T) {
	for args, want := range map[string]string{
		"-only nosuch": "no shape matches", "-alternations 0": "must be positive", "memory": "unexpected argument",
	} {
		err := run(t.Context(), strings.Fields("targets "+args), t.Output(), t.Output())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", args, err, want)
		}
	}
}

// TestTargetsMeasuresRealServers runs one shape of each kind. It needs an installed redis-server.
func TestTargetsMeasuresRealServers(t *testing.T) {
	measureBriefly(t, "cluster/native/incr-plain", "single/mget-plain", "memory", "blocked-readers", "zones/set-4k-p16")
}

func TestTargetsMeasuresKafkaClients(t *testing.T) {
	out := measureBriefly(t, "kafka/produce", "kafka/replay", "kafka/partitions-keyed", "kafka/partitions-keyless", "kafka/failover")
	if !strings.Contains(out, "peak memory") {
		t.Errorf("the broker's memory is not reported:\n%s", out)
	}
}

// measureBriefly runs the named shapes once, checks that each has a row, and returns the output.
func measureBriefly(t *testing.T, names ...string) string {
	t.Helper()
	args := strings.Fields("targets -duration 100ms -alternations 1 -keys 200 -readers 5 -idle 0s -kill-after 0s")
	var stdout strings.Builder
	if err := run(t.Context(), append(args, "-dir", t.TempDir(), "-only", strings.Join(names, ",")), &stdout, t.Output()); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if !strings.Contains(stdout.String(), "| "+name+" ") {
			t.Errorf("the table has no row for %s:\n%s", name, &stdout)
		}
	}
	return stdout.String()
}
