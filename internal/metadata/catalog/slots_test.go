package catalog

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// Every command that opens a segment must use the replica slots that it was given.
func TestCommandsSetReplicasOfNewSegments(t *testing.T) {
	s, id, store3 := New(), identity(1), identity(0xd3)
	slots := func(stores ...ident.StoreID) []ident.StoreID { return stores }
	create := createOrders(id)
	create.Replicas = slots(store2, store1, ident.StoreID{})
	open := apply(t, s, create).Opened
	equal(t, open.Replicas, create.Replicas)
	for store, on := range map[ident.StoreID]bool{store1: true, store2: true, store3: false, {}: false} {
		equal(t, open.On(store), on)
	}

	roll := Roll{Topic: id, Range: 1, Epoch: 1, Version: 1, Open: 1, Seal: Seal{End: 5, Users: 5}, Replicas: slots(store1, store3)}
	equal(t, apply(t, s, roll).Opened.Replicas, roll.Replicas)
	other := roll
	other.Replicas = nil
	equal(t, repeat(t, s, other).Opened.Replicas, roll.Replicas)

	grant := Grant{
		Topic: id, Range: 1, Epoch: 1, Version: 2, Open: 2, Owner: process3, Replicas: slots(store3, store2),
		Seal: EmptySeal(*topicOf(t, s, id).Ranges[0].Open),
	}
	res := apply(t, s, grant)
	equal(t, res.Opened.Replicas, grant.Replicas)
	equal(t, res.Retired, []Retired{{2, id, store1}, {2, id, store3}})

	split := Split{
		Topic: id, Ending: endingOf(res.Topic.Ranges[0], Seal{End: 9, Users: 4}), At: half, Below: slots(store2), Above: slots(store2, store1),
	}
	topic := apply(t, s, split).Topic
	equal(t, topic.Ranges[1].Open.Replicas, split.Below)
	equal(t, topic.Ranges[2].Open.Replicas, split.Above)

	merge := Merge{
		Topic: id, Left: endingOf(topic.Ranges[1], EmptySeal(*topic.Ranges[1].Open)),
		Right: endingOf(topic.Ranges[2], EmptySeal(*topic.Ranges[2].Open)), Replicas: slots(store3, store2),
	}
	equal(t, apply(t, s, merge).Topic.Ranges[3].Open.Replicas, merge.Replicas)

	// Each store confirms the deletion of its own replica.
	equal(t, s.RetiredOn(store1), []Retired{{2, id, store1}, {5, id, store1}})
	apply(t, s, ConfirmRetired{s.RetiredOn(store1)})
	equal(t, s.RetiredOn(store1), nil)
	equal(t, s.RetiredOn(store3), []Retired{{2, id, store3}})
}

func TestInvalidSlotsAreRejected(t *testing.T) {
	for name, slots := range map[string][]ident.StoreID{
		"not the writer's": {store2, {}},
		"one twice":        {store1, {}, store2, store2},
		"all vacant":       {{}, {}},
		"too many":         append(make([]ident.StoreID, MaxSlots), store1),
	} {
		t.Run(name, func(t *testing.T) {
			s, id := New(), identity(1)
			create := createOrders(id)
			create.Replicas = slots
			malformed(t, s, create)
			create.Replicas = nil
			topic := apply(t, s, create).Topic
			seal := Seal{End: 1, Users: 1}
			malformed(t, s, Roll{Topic: id, Range: 1, Epoch: 1, Version: 1, Open: 1, Seal: seal, Replicas: slots})
			malformed(t, s, Grant{Topic: id, Range: 1, Epoch: 1, Version: 1, Open: 1, Seal: seal, Owner: process2, Replicas: slots})
			split := Split{Topic: id, Ending: endingOf(topic.Ranges[0], seal), At: half, Below: slots}
			malformed(t, s, split)
			split.Below, split.Above = nil, slots
			malformed(t, s, split)
			split.Above = nil
			topic = apply(t, s, split).Topic
			malformed(t, s, Merge{
				Topic: id, Left: endingOf(topic.Ranges[1], EmptySeal(*topic.Ranges[1].Open)),
				Right: endingOf(topic.Ranges[2], EmptySeal(*topic.Ranges[2].Open)), Replicas: slots,
			})
		})
	}
}

func TestTopicOfFindsOwningTopic(t *testing.T) {
	s := example(t)
	for id, want := range map[ident.RangeID]byte{1: 1, 3: 3, 4: 3, 5: 3} {
		if got, ok := s.TopicOf(id); !ok || got != topic(s, want) {
			t.Errorf("TopicOf(%v) = %+v, wrong topic", id, got)
		}
	}
	if got, ok := s.TopicOf(2); ok {
		t.Errorf("TopicOf(range of a deleted topic) = %+v, want none", got)
	}
}

// Creating or altering a topic to require more zones than exist is rejected. Once accepted, the requirement
// does not block unrelated changes.
func TestSpreadMinRequiresEnoughZones(t *testing.T) {
	s := New()
	apply(t, s, FoundCluster{ID: identity(0xc1)})
	put := func(n byte, store ident.StoreID, attrs map[string]string) PutNode {
		return PutNode{Node: Node{Store: store, Process: identity(n), Name: string('a' + rune(n)), Attrs: attrs}}
	}
	apply(t, s, put(1, store1, map[string]string{"zone": "a", "rack": "1"}))
	apply(t, s, put(2, store2, map[string]string{"zone": "b", "rack": "1"}))
	apply(t, s, put(3, identity(0xd3), nil)) // a node without a zone
	create := createOrders(identity(1))
	create.Replicas = []ident.StoreID{store1, identity(0xd3)}
	create.Settings.SpreadMin = 2
	refuseWith(t, s, status.TooFewZones, create)
	create.Replicas[1] = store2
	topic := apply(t, s, create).Topic

	alter := AlterTopic{Topic: topic.ID, Version: 1, Token: identity(7), Settings: topic.Settings}
	alter.Settings.SpreadMin = 3
	refuseWith(t, s, status.TooFewZones, alter)
	alter.Settings.SpreadMin, alter.Settings.Spread = 2, "rack"
	refuseWith(t, s, status.TooFewZones, alter)
	alter.Settings.SpreadMin = 4
	refuseWith(t, s, status.InvalidArgument, alter) // spread-min exceeds the three replicas
	alter.Settings.SpreadMin, alter.Settings.SpreadSoft = 3, true
	apply(t, s, alter)

	lost := put(4, identity(0xd4), nil)
	lost.Node.Name, lost.Replaces = "c", store2
	apply(t, s, lost)
	alter = AlterTopic{Topic: topic.ID, Version: 2, Token: identity(8), Settings: alter.Settings}
	alter.Settings.MaxRanges = 7
	apply(t, s, alter)
}
