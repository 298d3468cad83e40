package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/quirelog/quire/internal/cli/bench"
)

// pairedRuns holds a measured value and a baseline value for each repetition of a benchmark.
type pairedRuns struct{ measured, baseline []float64 }

// ratio summarizes the ratios of measurement to baseline, taken within each repetition, because they vary less
// than the raw values do. It leaves out a repetition whose baseline is zero, such as a CPU time below the
// clock's resolution.
func (p pairedRuns) ratio() bench.Spread {
	var ratios []float64
	for i, b := range p.baseline {
		if b > 0 {
			ratios = append(ratios, p.measured[i]/b)
		}
	}
	return bench.SpreadOf(ratios)
}

// pairWithLast pairs the measurements of each system with those of the last system, which is the baseline.
func pairWithLast(values [][]float64) (pairs []pairedRuns) {
	last := len(values) - 1
	for _, v := range values[:last] {
		pairs = append(pairs, pairedRuns{v, values[last]})
	}
	return pairs
}

// pairNeighbours pairs the measurements of each even-numbered system with those of the next, which is its baseline.
func pairNeighbours(values [][]float64) (pairs []pairedRuns) {
	for pair := range slices.Chunk(values, 2) {
		pairs = append(pairs, pairedRuns{pair[0], pair[1]})
	}
	return pairs
}

// slowestFollower pairs the leader's rates with those of the follower that has the lowest median ratio. Taking the
// slower follower of each round instead would turn noise into a lower ratio.
func slowestFollower(rates [][]float64, leader int) pairedRuns {
	var followers []pairedRuns
	for node, r := range rates {
		if node != leader {
			followers = append(followers, pairedRuns{r, rates[leader]})
		}
	}
	return slices.MinFunc(followers, func(a, b pairedRuns) int { return cmp.Compare(a.ratio().Median, b.ratio().Median) })
}

// targetRow is the result of one benchmark for one Quire binary.
type targetRow struct {
	shape  shape
	binary string
	runs   pairedRuns
}

// binaryLabel returns the letter that stands for the i-th Quire binary in the table.
func binaryLabel(i int) string { return string(rune('A' + i)) }

// printTargets prints the rows as a Markdown table.
func printTargets(out io.Writer, rows []targetRow) error {
	line, flush := markdownTable(out)
	line("shape", "binary", "measured", "baseline", "ratio", "spread", "target", "result")
	line("---", "---", "---:", "---:", "---:", "---:", "---", "---")
	for _, r := range rows {
		ratio, result := r.runs.ratio(), "MISSED"
		switch {
		case ratio.Median == 0:
			result = "run too short"
		case r.shape.target == target{}:
			result = "–"
		case r.shape.target.metBy(r.runs):
			result = "met"
		}
		line(r.shape.name, r.binary, formatMedian(r.runs.measured, r.shape.unit), formatMedian(r.runs.baseline, r.shape.unit),
			fmt.Sprintf("%.2f", ratio.Median), fmt.Sprintf("%.2f–%.2f", ratio.Min, ratio.Max), r.shape.target.format(r.shape.unit), result)
	}
	return flush()
}

// formatMedian formats the median of values, with one decimal place if it is below 100, and three below 1.
func formatMedian(values []float64, unit string) string {
	median := bench.Median(values)
	if 0 < median && median < 1 {
		return fmt.Sprintf("%.3f%s", median, unit)
	}
	if median < 100 {
		return fmt.Sprintf("%.1f%s", median, unit)
	}
	return fmt.Sprintf("%.0f%s", median, unit)
}
