package eventloop

import "testing"

func TestRejoiningLoopNeedsLongerStreak(t *testing.T) {
	var s Streak
	reads, writes := &Loops{}, &Loops{}
	for _, want := range []int{firstStreak, LongStreak, LongStreak} {
		s.Add(reads)
		s.Add(writes)
		n := 0
		for ; !s.Long(); n++ {
			s.Add(writes)
		}
		if n != want {
			t.Fatalf("connection joined after %d requests, want %d", n, want)
		}
		s.Run(nil, nil)
	}
}
