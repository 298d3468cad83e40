package topicsync

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/topicfile"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newSyncer(t *testing.T) Syncer {
	return Syncer{Client: quiretest.New(t).Client(), Timeout: time.Minute}
}

func (s Syncer) plan(t *testing.T, file string) *topicfile.Plan {
	return new(must(s.Plan(t.Context(), must(topicfile.Parse([]byte(file))))))
}

func (s Syncer) export(t *testing.T) string {
	topics, _, err := s.Export(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return string(must(topicfile.Format(topics)))
}

func TestExportRecreatesTopicsOnNewCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := "topics:\n  default/eu/orders: {retention-age: 1d, queues: {plain: , billing: {order: key, backoff: 1s}}}\n"
		for i := range 210 { // more than a page of topics, and of queues
			file += fmt.Sprintf("  t%d: {type: cache, max-ranges: %d, queues: {q: {max-attempts: %[1]d}}}\n", i, i+1)
		}
		want := string(must(topicfile.Format(must(topicfile.Parse([]byte(file))))))
		s := newSyncer(t)
		must(s.Apply(t.Context(), s.plan(t, file)))
		if got := s.export(t); got != want {
			t.Errorf("exported\n%s\nwant\n%s", got, want)
		}
		if again := s.plan(t, want); len(again.Changes)+len(again.Unlisted) > 0 {
			t.Errorf("applying the export would do %+v", again)
		}
	})
}

func TestRejectedOrderChangeStopsOtherChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newSyncer(t), t.Context()
		must(s.Apply(ctx, s.plan(t, "topics: {jobs: {queues: {q: }}}")))
		must(s.Client.Produce(ctx, "jobs", record.Record{Value: []byte("x")}))
		q := s.Client.Queue("jobs", "q")
		if err := q.Nack(ctx, 0, must(q.Claim(ctx, 1))[0].Receipt); err != nil {
			t.Fatal(err)
		}
		before := s.export(t)
		made, err := s.Apply(ctx, s.plan(t, "topics:\n  new:\n  jobs: {retention-age: 1s, queues: {q: {order: key}}}"))
		if status.CodeOf(err) != status.ConditionFailed || !strings.Contains(err.Error(), "line 3: queue q of jobs") || len(made) > 0 || s.export(t) != before {
			t.Errorf("got %v, and made %+v", err, made)
		}
	})
}

func TestConcurrentCreationIsAcceptedOnlyIfEqual(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newSyncer(t), t.Context()
		same, other := s.plan(t, "topics: {t: }"), s.plan(t, "topics: {t: {retention-age: 1s}}")
		must(s.Client.Admin().CreateTopic(ctx, "t", client.TopicConfig{}))
		if _, err := s.Apply(ctx, same); err != nil {
			t.Error(err)
		}
		if _, err := s.Apply(ctx, other); status.CodeOf(err) != status.TopicExists || strings.Contains(s.export(t), "retention-age") {
			t.Errorf("got %v, and\n%s", err, s.export(t))
		}
	})
}
