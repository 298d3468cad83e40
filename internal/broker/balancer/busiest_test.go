package balancer

import (
	"fmt"
	"slices"
	"testing"
)

func TestRankSumsLoadsAndKeepsHotKeys(t *testing.T) {
	loads := []TopicLoad{{"hot", 1, true}, {"spread", 60, false}, {"hot", 1, false}, {"spread", 60, false}}
	for i := range 100 {
		loads = append(loads, TopicLoad{Topic: fmt.Sprint("t", i), Rate: uint64(i)})
	}
	got, want := Rank(loads), []TopicLoad{{"hot", 2, true}, {"spread", 120, false}, {"t99", 99, false}, {"t98", 98, false}}
	if len(got) != maxBusiest || !slices.Equal(got[:len(want)], want) {
		t.Errorf("got %v, want %d topics that begin with %v", got, maxBusiest, want)
	}
}
