package client_test

import (
	"bytes"
	"context"
	"log"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
)

func TestLostLeasesAreLoggedUpToALimit(t *testing.T) {
	defer log.SetOutput(log.Writer())
	for jobs, want := range map[int]int{1: 1, 20: 10} {
		var logged bytes.Buffer
		log.SetOutput(&logged) // the default handler of slog writes here
		testGroup(t, jobs, func(t *testing.T, f *groupFixture) {
			q, ids := f.queueWithOneAttempt(), make(chan string, jobs)
			err := q.Process(stopAfter(t, time.Minute), func(ctx context.Context, job client.Job) error {
				ids <- job.ID
				if err := q.Reject(ctx, job.Receipt); err != nil {
					t.Error(err)
				}
				<-ctx.Done()
				return nil
			}, client.ProcessWorkers(jobs))
			synctest.Wait() // a warning is logged by a goroutine of its own
			text := logged.String()
			if got := strings.Count(text, "lost its lease"); err != nil || got != want || jobs == 1 && !strings.Contains(text, <-ids) {
				t.Errorf("Process = %v after %d lost leases, want %d warnings with job IDs in:\n%s", err, jobs, want, text)
			}
		})
	}
}
