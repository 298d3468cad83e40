package outbox

import (
	"testing"

	"github.com/quirelog/quire/internal/base/keyspace"
)

// A delivery is divided between two ranges, which merge before it arrives. The part that arrives first must not make
// the merged range skip the other.
func TestMarkCoversOnlyKeyRangeOfDelivery(t *testing.T) {
	whole := &Delivery{Store: testStore, KeyRange: keyspace.Full()}
	var merged Applied
	merged.Replay(new(whole.Within(lowerHalf).Mark(keyspace.Full(), effectAt(2), false)))
	checkLast(t, &merged, lowerHalf.Last, 2)
	if merged.Has(SourceOf(testStore), upperHalf.First, effectAt(1)) {
		t.Error("an effect for the upper half counts as applied after a delivery to the lower half")
	}
}

// Only the range that applied an effect can recognize it in a retry.
func TestKeylessEffectKeepsPositionInLongerRetry(t *testing.T) {
	s := newScript(t)
	keyless := Effect{Kind: Append, Topic: events}
	s.commit("a", keyless)
	s.expect("events 1.0")
	s.now = DeliveryTimeout
	first := s.sent["events"]
	s.commit("b", keyless)
	s.expect("events 1.0 2.0")
	retry := s.sent["events"]
	if was, is := first.Position(&first.Items[0]), retry.Position(&retry.Items[0]); is != was {
		t.Errorf("the effect moved from position %x to %x", was, is)
	}
}
