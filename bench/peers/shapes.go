package main

import (
	"context"
	"fmt"
	"slices"
)

// shape is one benchmark of the targets subcommand: a workload, the way it is measured, and the ratio to a
// baseline that it should reach.
type shape struct {
	name     string
	workload workload
	target   target
	unit     string
	// needsRedis is set if the baseline is a Redis server.
	needsRedis bool
	// measure returns one result for each Quire binary.
	measure func(*targetRun, context.Context, workload) ([]pairedRuns, error)
}

// Name returns the name by which the -only flag selects this benchmark.
func (s shape) Name() string { return s.name }

// target is the lowest acceptable median ratio, or the highest if atMost is set. The zero value is no target.
type target struct {
	ratio  float64
	atMost bool
	// limit, if not zero, replaces the ratio: no measured value may exceed it.
	limit float64
}

func (t target) metBy(runs pairedRuns) bool {
	switch {
	case t.limit != 0:
		return slices.Max(runs.measured) <= t.limit
	case t.atMost:
		return runs.ratio().Median <= t.ratio
	}
	return runs.ratio().Median >= t.ratio
}

// format describes the target of a shape whose values have the given unit.
func (t target) format(unit string) string {
	switch {
	case t == target{}:
		return "–"
	case t.limit != 0:
		return fmt.Sprintf("≤ %g%s", t.limit, unit)
	case t.atMost:
		return fmt.Sprintf("≤ %g", t.ratio)
	}
	return fmt.Sprintf("≥ %g", t.ratio)
}

// shapes returns all benchmarks of the targets subcommand.
func shapes() (all []shape) {
	for _, p := range []protocol{protocolRedis, protocolNative, protocolHTTP} {
		for _, w := range []workload{{p, opSet, 1}, {p, opGet, 1}, {p, opGet, pipelineDepth}, {p, opIncr, 1}} {
			all = append(all, shape{
				name: fmt.Sprintf("cluster/%s/%s", p, w), workload: w, target: target{ratio: 0.6}, unit: "/s",
				measure: (*targetRun).followerShare,
			})
		}
	}
	single := []workload{{protocolRedis, opMGet, 1}}
	for _, op := range []operation{opSet, opGet, opIncr, opXAdd} {
		single = append(single, workload{protocolRedis, op, 1}, workload{protocolRedis, op, pipelineDepth})
	}
	for _, w := range single {
		all = append(all, shape{
			name: "single/" + w.String(), workload: w, target: target{ratio: 0.9}, unit: "/s", needsRedis: true,
			measure: (*targetRun).rateBesideRedis,
		})
	}
	return append(slices.Concat(all, scriptShapes(), zoneShapes(), kafkaShapes()),
		shape{
			name: "memory", workload: workload{protocolRedis, opSet, pipelineDepth}, target: target{ratio: 3, atMost: true},
			unit: " MiB", needsRedis: true, measure: (*targetRun).memoryBesideRedis,
		},
		shape{
			name: "blocked-readers", workload: workload{protocolRedis, opXAdd, 1}, target: target{ratio: 1.2, atMost: true},
			unit: " µs", measure: (*targetRun).blockedReaderCost,
		})
}
