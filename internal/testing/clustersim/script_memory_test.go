//go:build simruntime

package clustersim

import (
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

func TestDeletedTopicIsReleasedAfterSplit(t *testing.T) {
	scenario(t, func(w *world, n1, _, _ *machine) {
		w.createAt(n1, "t", client.TopicLog)
		w.must(produce(w.admin, "t", 1)(w.ctx))
		w.must(w.admin.Admin().SplitTopic(w.ctx, "t", nil))
		released := w.trackTopics()
		w.expectNoLeak()
		w.within(20*time.Second, "topic-leak", released) // before the periodic sweep of replicas
	})
}
