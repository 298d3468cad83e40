package multiraft

import (
	"math/rand/v2"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
)

func TestIdleLearnerGetsFewHeartbeats(t *testing.T) {
	leader := singleVoter(t, Config{})
	learner, err := New(Config{Store: ident.StoreID{2}, Random: rand.NewPCG(5, 2)})
	if err != nil {
		t.Fatal(err)
	}
	if err := leader.ChangeMembers(1, Token{1}, Change{Learners: []ident.StoreID{{2}}}); err != nil {
		t.Fatal(err)
	}
	exchange(t, leader, learner, 20)
	heartbeats := func(ticks int) (n int) {
		for range ticks {
			leader.Tick()
			for _, r := range drain(t, leader) {
				for _, m := range r.Messages {
					n += len(m.Heartbeats)
				}
			}
		}
		return n
	}
	if n := heartbeats(20); n != 4 {
		t.Errorf("%d heartbeats in two election timeouts, want 4", n)
	}

	if err := leader.Propose(1, Token{2}, []byte("a")); err != nil {
		t.Fatal(err)
	}
	drain(t, leader) // the entry is lost on its way to the learner
	if n := heartbeats(3); n != 3 {
		t.Errorf("a lagging learner got %d heartbeats in 3 ticks, want 3", n)
	}
	exchange(t, leader, learner, 5)
	if got, want := learner.groups[1].applied, leader.groups[1].applied; got != want {
		t.Errorf("the learner has applied entry %d, want %d", got, want)
	}
}
