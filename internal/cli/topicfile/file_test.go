package topicfile

import (
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/status"
)

const exported = header + `topics:
  "007":
    type: counter
    spread: "true"
  acme/eu/orders:
    type: log
    retention-bytes: 10GiB
    retention-age: 30d
    key-index: true
    queues:
      ' two words ': {}
      "<<": {}
      billing:
        max-attempts: 0
        order: key
        backoff: 1m
  "null":
    type: cache
    when-full: evict
`

func parse(t testing.TB, text string) []Topic {
	t.Helper()
	topics, err := Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return topics
}

func reformat(t testing.TB, text string) string {
	t.Helper()
	out, err := Format(parse(t, text))
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

func TestSpellingsGiveTheSameFile(t *testing.T) {
	handwritten := `---
x-usual: &usual {Retention_Age: 720h, retention-bytes: 1}
topics:
    null: {type: Cache, when_full: Evict}
    acme/eu/orders:
        <<: *usual
        retention-bytes: 10 GiB # overrides
        key-index: yes
        ack: quorum
        queues:
            billing: {max-attempts: "0", order: Key, backoff: 60s}
            "<<":
            " two words ":
    007: {type: counter, spread: true}
`
	for _, text := range []string{exported, handwritten, "\ufeff" + strings.ReplaceAll(handwritten, "\n", "\r\n")} {
		if got := reformat(t, text); got != exported {
			t.Errorf("got\n%s\nfrom\n%s", got, text)
		}
	}
}

func TestExportKeepsEverySetting(t *testing.T) {
	for _, s := range catalog.SettingsTable() {
		changed := false
		for _, value := range []string{"primary", "never", "soft", "evict", "true", "3", "65537", "90s", "crc32", "flush.ms=1"} {
			want := Topic{Name: "t", Type: catalog.Log}
			var err error
			if want.Settings, err = catalog.ParseSettings(map[string]string{s.Name: value}); err != nil {
				continue
			}
			if got := want.Settings; got.Partitioner != catalog.PartitionerHash || got.KafkaConfigs != "" || got.Compact || got.Tuning != (catalog.CompactTuning{}) {
				want.Settings.Partitions = 1
			}
			if want.Settings.CheckFor(catalog.Log) != nil {
				want.Type = catalog.Cache
			}
			want.Queues = []Queue{{Name: "q", Settings: queuesettings.Default()}}
			want.Queues[0].Settings.Backoff = time.Millisecond
			file, _ := Format([]Topic{want})
			if got := parse(t, string(file))[0]; got.Settings != want.Settings || got.Queues[0].Settings != want.Queues[0].Settings {
				t.Errorf("%s=%s was not kept in\n%s", s.Name, value, file)
			}
			changed = true
		}
		if !changed {
			t.Errorf("the test has no value for the setting %s", s.Name)
		}
	}
}

func TestErrorsNameTheLine(t *testing.T) {
	const first = "topics:\n  a:\n"
	for text, want := range map[string]string{
		"# nothing\n":                                        "is empty",
		"topic: {}":                                          `line 1: unknown key "topic"`,
		"roles: {}":                                          "line 1: roles belong in an access file",
		"topics:\n  - name: a":                               "line 2: topics must consist of",
		first + "  a:":                                       `line 3: topics already has "a" in line 2`,
		first + "  a b:":                                     "line 3: topic name \"a b\" has invalid character",
		first + "  _quire.audit:":                            "line 3: topic name \"_quire.audit\" starts with",
		first + "  retention-age: 7d":                        "line 3: retention-age is a setting, not a topic",
		first + "  queues:\n    q: {}":                       `line 4: unknown key "q" in topic queues`,
		first + "    retension-age: 7d":                      `line 3: unknown key "retension-age" in topic a`,
		first + "    retention-age: 7":                       "line 3: setting retention-age: invalid value",
		first + "    retention-age:":                         "line 3: retention-age must be a single value",
		first + "    retention-bytes: 1GB":                   "line 3: setting retention-bytes: invalid value",
		first + "    ack: primary\n    Ack: quorum":          `line 4: topic a already has "ack"`,
		first + "    type: queue":                            "line 3: invalid topic type",
		first + "    type: counter\n    retention-age: 1d":   "line 4: topic a: counter topics do not support retention",
		first + "    segment-age: 1m\n    when-full: evict":  "line 4: topic a: when-full=evict applies only",
		first + "    replicas: 2\n    spread-min: 3":         "line 4: topic a: spread-min=3 requires",
		first + "    queues: [q]":                            "line 3: queues must consist of",
		first + "    queues:\n      \"\\t\":":                "line 4: group or queue name must be",
		first + "    queues:\n      q:\n      order: key":    "line 5: order is a setting, not a queue",
		first + "    queues:\n      q:\n        backoff: 2h": "line 5: backoff must be",

		first + "    queues:\n      q: {backoff: 1m, max-backoff: 1s}": "line 4: queue q: max-backoff must be 0 or at least backoff",

		first + "    queues:\n      q:\n        attempts: 10": `line 5: unknown key "attempts" in queue q`,
	} {
		topics, err := Parse([]byte(text))
		if topics != nil || status.CodeOf(err) != status.InvalidArgument || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(exported)
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := Parse([]byte(text)); err != nil {
			return
		}
		if once := reformat(t, text); reformat(t, once) != once {
			t.Errorf("formatting changes\n%s", once)
		}
	})
}
