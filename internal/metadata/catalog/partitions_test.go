package catalog

import (
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

func TestLargestPartitionedTopicFitsInOneCommand(t *testing.T) {
	create := createNumbered(1, 0)
	create.Settings.Partitions = MaxPartitions
	create.Settings.KafkaConfigs = KafkaConfigs("a=" + strings.Repeat("1", MaxKafkaConfigsBytes-2))
	const nodes = 50
	for i := range MaxPartitions {
		p := Placement{Owner: Owner{numbered(i % nodes), numbered(0)}}
		for k := range MaxReplicas {
			p.Replicas = append(p.Replicas, numbered(i%nodes+k*(1+i/nodes)))
		}
		create.Layout.Add(p)
		create.Starts.Offsets = append(create.Starts.Offsets, counterBound/2)
	}
	encoded, err := MarshalCommand(create)
	if err != nil {
		t.Fatal(err)
	}
	decoded, err := UnmarshalCommand(encoded)
	s := New()
	if err == nil {
		_, err = s.Apply(decoded)
	}
	if err == nil {
		s, err = load(snapshot(s))
	}
	if err != nil || s.minVersion() != 11 {
		t.Fatalf("error %v, or a snapshot that older nodes would load", err)
	}
	topic, _ := s.Topic(create.ID)
	for i, r := range topic.Partitions() {
		if r.Owner.Store != numbered(i%nodes) || r.First().UserBefore != counterBound/2 {
			t.Fatalf("partition %d has the leader %v and starts at %v", i, r.Owner.Store, r.First())
		}
	}
}

func TestPartitionsAreAdoptedOnlyIfTheyHoldAllRecords(t *testing.T) {
	s := New()
	res, err := s.Apply(createNumbered(1, 0))
	if err != nil {
		t.Fatal(err)
	}
	id := res.Topic.ID
	current := func() *Topic { topic, _ := s.Topic(id); return topic }
	adopt := func(n uint32) Command {
		settings := current().Settings
		settings.Partitions = n
		return AlterTopic{Topic: id, Version: current().Version, Token: ident.NewIncarnation(), Settings: settings}
	}
	end := func(partition int, records uint64) Ending {
		r := current().Partitions()[partition]
		return Ending{r.ID, r.Epoch, r.Version, r.Open.ID, Seal{End: ident.Offset(records), Users: records, Bytes: records}}
	}
	expect := func(what string, c Command, rejected bool) {
		t.Helper()
		if _, err := s.Apply(c); (err != nil) != rejected || rejected && status.CodeOf(err) != status.InvalidArgument {
			t.Fatalf("%s returned %v", what, err)
		}
	}
	expect("more partitions than ranges", adopt(2), true)
	expect("a split", Split{Topic: id, Ending: end(0, 5), At: 1 << 63}, false)
	expect("an adoption with records in the parent", adopt(2), true)
	expect("a trim", RaiseFloors{id, []RangeFloor{{res.Topic.Ranges[0].ID, Floor{5, 5}}}}, false)
	expect("an adoption", adopt(2), false)
	expect("a late split", Split{Topic: id, Ending: end(0, 0), At: 1 << 62}, true)
	expect("a late merge", Merge{Topic: id, Left: end(0, 0), Right: end(1, 0)}, true)
	expect("a return to elastic ranges", adopt(0), true)
}

func TestPartitionsNeedDurableLogWithoutKeyIndex(t *testing.T) {
	for name, value := range map[string]string{"ack": "primary", "fsync": "never", "key-index": "true"} {
		if s, err := ParseSettings(map[string]string{"partitions": "1", name: value}); err != nil || s.CheckFor(Log) == nil {
			t.Errorf("partitions with %s=%s was accepted, or failed to parse: %v", name, value, err)
		}
	}
	if s, _ := ParseSettings(map[string]string{"partitions": "1"}); s.CheckFor(Cache) == nil {
		t.Error("a cache accepted partitions")
	}
}
