package catalog

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/status"
)

// createKafkaTopic uses the settings of format version 11.
func createKafkaTopic() CreateTopic {
	c := createOrders(identity(0xcd))
	c.Name.Topic, c.Settings = "clicks", DefaultSettings()
	c.Settings.Partitions, c.Settings.Partitioner = 2, PartitionerMurmur2
	c.Settings.KafkaConfigs = "cleanup.policy=compact,delete;min.insync.replicas=2"
	return c
}

func TestKafkaConfigsRoundTrip(t *testing.T) {
	want := map[string]string{"b": "", "a": "x=y,z"}
	configs, err := NewKafkaConfigs(want)
	if got := maps.Collect(configs.All()); err != nil || configs != "a=x=y,z;b=" || !maps.Equal(got, want) {
		t.Errorf("%v is encoded as %q and decoded as %v: %v", want, configs, got, err)
	}
	for _, invalid := range []map[string]string{{"": "1"}, {"a=b": "1"}, {"a": "1;b=2"}, {"a": strings.Repeat("1", MaxKafkaConfigsBytes)}} {
		if _, err := NewKafkaConfigs(invalid); err == nil {
			t.Errorf("%.40v was accepted", invalid)
		}
	}
}

func TestKafkaSettingsRequireVersion11AndPartitions(t *testing.T) {
	for needs, change := range map[feature.Feature]func(*Settings){
		feature.Partitioners: func(s *Settings) { s.KafkaConfigs = "" },
		feature.KafkaConfigs: func(s *Settings) { s.Partitioner = PartitionerHash },
	} {
		create := createKafkaTopic()
		change(&create.Settings)
		equal(t, create.Settings.Needs(), needs)

		// Other fields and other parts of the state, which need version 10, must not lower the version.
		restored := create
		restored.SkippedEpochs = 1
		equal(t, minCommandVersion(restored), 11)
		s := New()
		apply(t, s, create)
		s.bucket = &Bucket{Superseded: true}
		equal(t, s.minVersion(), 11)
		s.bucket = nil
		if _, err := load(slices.Collect(s.snapshot(10))); err == nil {
			t.Errorf("version 10 snapshot with %+v was accepted", create.Settings)
		}

		create.Settings.Partitions = 0
		equal(t, status.CodeOf(checkSettings(Log, create.Settings)), status.InvalidArgument)
	}
}

func TestMalformedKafkaSettingsAreRejected(t *testing.T) {
	for name, change := range map[string]func(*Settings){
		"unknown partitioner": func(s *Settings) { s.Partitioner = PartitionerCRC32 + 1 },
		"unsorted configs":    func(s *Settings) { s.KafkaConfigs = "b=1;a=1" },
		"text of no configs":  func(s *Settings) { s.KafkaConfigs = noKafkaConfigs },
	} {
		s := createKafkaTopic().Settings
		if change(&s); status.CodeOf(checkSettings(Log, s)) != status.InvalidArgument {
			t.Errorf("%s was accepted", name)
		}
	}
}
