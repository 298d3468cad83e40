package kafkaconfig

import (
	"strings"
	"testing"
)

func TestEveryDefaultIsValid(t *testing.T) {
	all := Values{}
	for _, c := range Table {
		all[c.Name] = c.Default
	}
	if err := all.CheckStored(); err != nil || len(all) != 36 {
		t.Errorf("%d configs: %v", len(all), err)
	}
}

// The results are those of Apache Kafka 3.9.1.
func TestValuesAreParsedAsByKafka(t *testing.T) {
	const invalid = "invalid"
	for config, want := range map[string]string{
		"retention.ms= +5000 ":                           "5000",
		"retention.ms=-2":                                invalid,
		"retention.ms=":                                  invalid,
		"retention.bytes=-3":                             "-3",
		"segment.bytes=13":                               invalid,
		"segment.bytes=14":                               "14",
		"segment.bytes=2147483648":                       invalid,
		"compression.gzip.level=0":                       invalid,
		"compression.type=GZIP":                          invalid,
		"preallocate=TRUE":                               "true",
		"cleanup.policy=compact , delete":                "compact,delete",
		"cleanup.policy= ":                               "",
		"cleanup.policy=compact,":                        invalid,
		"leader.replication.throttled.replicas=0:1, 1:2": "0:1,1:2",
		"leader.replication.throttled.replicas=*,0:1":    invalid,
		"message.format.version=0.10.0.1":                "0.10.0.1",
		"message.format.version=0.10":                    invalid,
		"min.cleanable.dirty.ratio=1":                    "1.0",
		"min.cleanable.dirty.ratio=1e-4":                 "1.0E-4",
		"min.cleanable.dirty.ratio=3":                    invalid,
		"retension.ms=1":                                 invalid,
	} {
		name, value, _ := strings.Cut(config, "=")
		got, err := Parse(name, value)
		if err != nil {
			got = invalid
		}
		if got != want {
			t.Errorf("%s: got %q, %v; want %q", config, got, err, want)
		}
	}
}
