package topicfile

import "testing"

func TestTurningCompactionOnLosesRecords(t *testing.T) {
	const on = "compact: true, "
	for change, want := range map[[2]string]int{
		{"", on}: 1, {"retention-age: 36500d", on}: 1, {on, ""}: 0,
		{on + "compact-after: 1h", on}: 1, {on + "compact-after: 1h", ""}: 0,
		{on, on + "tombstone-age: 1h"}: 1, {on, on + "tombstone-age: 2d"}: 0, {"", "tombstone-age: 1h"}: 0,
		{on + "retention-hold-bytes: 1GiB", on}: 1, {on, on + "compact-percent: 5"}: 0,
	} {
		plan, err := NewPlan(parse(t, "topics: {t: {partitions: 1, "+change[1]+"}}"), clusterWith(t, "topics: {t: {partitions: 1, "+change[0]+"}}"))
		if err != nil || len(plan.Destructive()) != want {
			t.Errorf("%q: got %+v, %v; want %d destructive changes", change, plan, err, want)
		}
	}
}
