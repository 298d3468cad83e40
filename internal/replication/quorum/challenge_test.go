package quorum

import "testing"

// The leader must not wait for a second rejection, because it could renew its epoch before that arrives.
func TestLeaderGivesWayOnceItsOwnStoreIsFenced(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.campaign(1)
	tr.isolate(0)
	tr.must(tr.append(1))
	tr.must(tr.wantState(0, Idle))
}
