package bench

import (
	"testing"
	"time"
)

func TestGroupsWorkloadAlternates(t *testing.T) {
	opts := serve(t)
	opts.Dir = t.TempDir()
	r, err := Run(t.Context(), Groups, shortSettings(Groups, func(s *Settings) {
		s.Records, s.Duration, s.Rate = 0, 100*time.Millisecond, 1000
		s.Groups, s.PollEvery, s.Alternations = 5, 20*time.Millisecond, 2
	}), opts)
	if err != nil {
		t.Fatal(err)
	}
	if r.Operations != 200 || !r.Verified {
		t.Errorf("%d records written with groups, verified: %v; want 200, verified", r.Operations, r.Verified)
	}
	if g := r.GroupsTimes; g.PollP50 <= 0 || g.CommitP50 <= 0 || g.Without <= 0 || g.Least.Min <= 0 || g.Ratio.Min <= 0 || g.Ratio.Max < g.Ratio.Median {
		t.Errorf("figures: %+v", g)
	}
}

func TestMedianAveragesMiddleValues(t *testing.T) {
	if got := Median([]float64{4, 1, 3, 2}); got != 2.5 {
		t.Errorf("%g, want 2.5", got)
	}
}
