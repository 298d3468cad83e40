package cli

import (
	"bufio"
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/record"
)

func TestOnlyTerminalGetsOutputForPeople(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 6000, time.UTC)
	topic := client.TopicDescription{
		Topic:  client.Topic{Name: "t", Type: "log", Created: at, Settings: catalog.DefaultSettings().Values()},
		Ranges: []client.RangeInfo{{ID: 2, Epoch: 131073, Records: 1, Bytes: 2048}},
	}
	shown := view.TopicDescriptionOf(&quirev1.DescribeTopicResponse{
		Topic:  &quirev1.Topic{Name: "t", Type: "log"},
		Ranges: []*quirev1.Range{{Id: 2, Epoch: 131073, Records: 1, Bytes: 2048}},
	})
	describe := func(a *app) error { return a.printDescription(shown, &topic) }
	cluster := client.ClusterStatus{Cluster: "c", Led: true, VotersWanted: 1}
	degraded := client.ClusterStatus{Cluster: "c", Topics: 1, UnhealthyTopics: 1, Unhealthy: []client.TopicHealth{{Segments: 3, UnderReplicatedSegments: 2}}}
	for _, tc := range []struct {
		print           func(*app) error
		terminal, piped string
	}{
		{describe, "1 record, 2.0 KiB, created 2026-01-02T03:04:05Z,", "1 record, 2048 bytes, created 2026-01-02T03:04:05.000006Z,"},
		{describe, "POSITIONS START END SIZE", "POSITIONS EPOCH START END BYTES"},
		{describe, "0000 0 0 2.0 KiB 1 record", "0000 131073 0 0 2048 1 record"},
		{describe, "segment-bytes 1GiB", "segment-bytes 1073741824"},
		{func(a *app) error { return a.printStatus(&cluster, &view.Cluster{}) }, "topics: none yet", "topics: all have their copies; there are none yet"},
		{func(a *app) error { return a.printTrim("t", client.Trim{Records: 1}, false) }, "removed 1 record from", "removed 1 record from"},
		{func(a *app) error { return a.table("A", nil) }, "A (none) $", "A $"},
		{func(a *app) error {
			out := bufio.NewWriter(a.stdout)
			defer out.Flush()
			return a.printLetter(out, &client.DeadLetter{ID: "id", RecordID: "job", Record: record.Record{Value: []byte("v")}, Attempts: 1, Died: at, Reason: "bad\n"})
		}, `job v failed at 2026-01-02T03:04:05Z after 1 attempt: bad\n $`, "id v $"},
		{func(a *app) error {
			_, err := a.stdout.Write(a.peekedLine(&client.PeekedJob{ID: "job", Record: record.Record{Value: []byte("v")}, Attempts: 1}, a.terminal))
			return err
		}, "job - - 1 v $", "- - 1 v $"},
		{func(a *app) error {
			_, err := fmt.Fprint(a.stdout, a.jobStatusText(&client.JobStatus{ID: "job", State: client.JobDelayed, Attempts: 1}))
			return err
		}, "id job state retrying", "state delayed"},
		{func(a *app) error { return a.printStatus(&degraded, &view.Cluster{}) }, "OLD-SEGMENTS: sealed segments that lack copies", "2 of 3 $"},
	} {
		for terminal, want := range map[bool]string{true: tc.terminal, false: tc.piped} {
			var out bytes.Buffer
			err := tc.print(&app{stdout: &out, stderr: &out, terminal: terminal})
			if got := strings.Join(strings.Fields(out.String()), " ") + " $"; err != nil || !strings.Contains(got, want) {
				t.Errorf("terminal=%v: got %q, %v; want %q", terminal, got, err, want)
			}
		}
	}
}

func TestMistypedCommandGetsSuggestion(t *testing.T) {
	for line, want := range map[string]string{
		"topics":                    "did you mean `quire topic list`?",
		"--timeout 1s topics":       "did you mean `quire topic list`?",
		"topics create x":           "did you mean `quire topic create`?",
		"create topic x":            "did you mean `quire topic create`?",
		"ls topics":                 "did you mean `quire topic list`?",
		"topic ls":                  "did you mean `quire topic list`?",
		"topic lsit":                "did you mean `quire topic list`?",
		"tpoic list":                "did you mean `quire topic list`?",
		"status":                    "did you mean `quire cluster status` or `quire standby status`?",
		"publish t":                 "did you mean `quire produce`?",
		"queue redrive t q":         "did you mean `quire queue dead redrive`?",
		"topic list --jsn":          "did you mean `--json`?",
		"apply f --dryrun":          "did you mean `--dry-run`?",
		"frobnicate":                "hint: see `quire --help`\n",
		"topic":                     "hint: see `quire topic --help`\n",
		"topic describe":            "hint: see `quire topic describe --help`\n",
		"topic list --frobnicate=1": "hint: see `quire topic list --help`\n",
	} {
		var stdout, stderr bytes.Buffer
		if exit := Main(t.Context(), strings.Fields(line), nil, &stdout, &stderr, nil); exit != 2 || !strings.Contains(stderr.String(), want) {
			t.Errorf("quire %s: exit status %d, stderr %q; want %s", line, exit, &stderr, want)
		}
	}
}
