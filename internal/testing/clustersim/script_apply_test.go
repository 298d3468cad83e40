//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/cli/topicfile"
	"github.com/quirelog/quire/internal/cli/topicsync"
	"github.com/quirelog/quire/status"
)

func TestTopicFileIsAppliedAcrossFailover(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		text := "topics:\n"
		for i := range 40 {
			text += fmt.Sprintf("  t%d: {replicas: 3, retention-age: %dh, queues: {q: {max-attempts: %[1]d}}}\n", i, i+1)
		}
		file, err := topicfile.Parse([]byte(text))
		w.must(err)
		impossible, err := topicfile.Parse([]byte(text + "  wide: {replicas: 7}\n"))
		w.must(err)
		s := topicsync.Syncer{Client: w.via(n2), Timeout: 10 * time.Second}
		if _, err := s.Plan(w.ctx, impossible); status.CodeOf(err) != status.NotSupported {
			w.failf("unchecked-file", "planning seven replicas on three nodes returned %v", err)
		}

		plan, err := s.Plan(w.ctx, file)
		w.must(err)
		first := make(chan struct{})
		go func() {
			defer close(first)
			_, _ = s.Apply(w.ctx, &plan) // the failover may stop it at any change
		}()
		time.Sleep(10 * time.Millisecond)
		defer faults["kill"](w, n1)()
		<-first

		w.within(time.Minute, "apply-stalled", func(ctx context.Context) error {
			plan, err := s.Plan(ctx, file)
			if err == nil {
				_, err = s.Apply(ctx, &plan)
			}
			return err
		})
		other := topicsync.Syncer{Client: w.via(n3), Timeout: s.Timeout}
		if plan, err = other.Plan(w.ctx, file); err != nil || len(plan.Changes) > 0 {
			w.failf("not-applied", "another node still plans %d changes: %v", len(plan.Changes), err)
		}
	})
}
