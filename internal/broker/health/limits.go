package health

import "github.com/quirelog/quire/internal/broker/metrics"

// limitProblems returns a problem for each limit at which a node has just turned clients away.
func (s *ClusterStatus) limitProblems() (all []*problem) {
	for _, u := range s.Usage {
		for _, name := range u.LimitsReached {
			if l, ok := metrics.ExplainLimit(name); ok {
				all = append(all, &problem{Kind: "limit_reached", Node: u.Node, Summary: subjectOf(u) + " " + l.Effect, Cause: l.Cause, Remedy: l.Remedy})
			}
		}
	}
	return all
}
