package native

import "testing"

// forecastCommits plays a period in which each consumer sends a claim and an ack per commit. It counts the commits that
// would have started before the last ack, and those that would have waited after it.
func forecastCommits(f *ackForecast, consumers int, claimAhead bool) (early, late int) {
	for range forecastPeriod {
		acks := 0
		for acks == 0 || acks < consumers && f.expectsMore(acks) {
			if f.onRequest(); claimAhead {
				f.onRequest()
				f.onResponse()
			} else {
				f.onResponse()
				f.onRequest()
			}
			acks++
		}
		if acks < consumers {
			early++
		} else if f.expectsMore(acks) {
			late++
		}
		f.onCommit(acks)
		for range consumers {
			f.onResponse()
		}
	}
	return early, late
}

func TestCommitWaitsForAllConsumersAndNoLonger(t *testing.T) {
	for claimAhead, wantLate := range map[bool]int{false: 0, true: 1} {
		var f ackForecast
		for _, consumers := range []int{1, 2, 8, 3} {
			forecastCommits(&f, consumers, claimAhead) // adapts to the new number
			if early, late := forecastCommits(&f, consumers, claimAhead); early > 0 || late != wantLate {
				t.Errorf("%d consumers, claiming ahead %v: %d commits were early and %d late, want 0 and %d", consumers, claimAhead, early, late, wantLate)
			}
		}
	}
}
