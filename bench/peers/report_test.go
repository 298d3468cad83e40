package main

import (
	"testing"

	"github.com/quirelog/quire/internal/cli/bench"
)

func TestRatiosAreComputedPerPair(t *testing.T) {
	us := func(v float64) *float64 { return &v }
	var w row
	// The machine is slow during the second pair. Dividing the medians would give a different result.
	for _, pair := range [][2]float64{{100, 10}, {30, 2}, {90, 10}} {
		w.add(measurement{PerSecond: pair[0], Quantiles: bench.Quantiles{P50: 1}, CPU: us(2)},
			measurement{PerSecond: pair[1], Quantiles: bench.Quantiles{P50: 4}, CPU: us(8)})
	}
	if want := (bench.Spread{Median: 10, Min: 9, Max: 15}); w.Ratio != want {
		t.Errorf("rates: %+v, want %+v", w.Ratio, want)
	}
	if want := (bench.Spread{Median: 0.25, Min: 0.25, Max: 0.25}); w.P50 != want || w.CPU != want {
		t.Errorf("p50 %+v and CPU %+v, want %+v", w.P50, w.CPU, want)
	}
}
