package topics

import (
	"testing"

	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// A former leader forwards a group again and loses a response. The node that sent the group must learn that the
// operations without an outcome may be in the log.
func TestAmbiguityReachesTheForwardingNode(t *testing.T) {
	body, err := rpc.Marshal(keyResponse(rpc.WriteKeys.Number, &leader.Result{Keys: make([]leader.KeyOutcome, 1), Ambiguous: true}))
	if err != nil {
		t.Fatal(err)
	}
	c := leader.Completion{Append: leader.KeyAppendOf(make([]leader.KeyWrite, 2), nil, 0, nil)}
	c.Result, c.Err = parseKeyResponse(&c.Append, rpc.WriteKeys.Number, body)
	if res, err, _ := c.Finish(); err != nil || !res.Ambiguous {
		t.Errorf("got %+v and error %v, want an ambiguous result", res, err)
	}
}

func TestKeyErrorKeepsItsIdentityBetweenNodes(t *testing.T) {
	reworded := status.NewReason(status.ReasonKeyChanged, "reworded")
	withoutReason := status.New(status.ConditionFailed, "the key has changed")
	for _, sent := range []error{reworded, withoutReason} {
		body, err := rpc.Marshal(keyResponse(rpc.WriteKeys.Number, &leader.Result{Keys: []leader.KeyOutcome{{Err: sent}}}))
		if err != nil {
			t.Fatal(err)
		}
		res, err := parseKeyResponse(&leader.Append{Ops: make([]leader.KeyWrite, 1)}, rpc.WriteKeys.Number, body)
		if err != nil {
			t.Fatal(err)
		}
		if got := res.Keys[0].Err; got != error(leader.ErrKeyChanged) {
			t.Errorf("%v arrives as %v, want leader.ErrKeyChanged itself", sent, got)
		}
	}
}
