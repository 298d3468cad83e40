package diagnosis

import (
	"context"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

type healthyTopic struct{}

func (healthyTopic) Health(context.Context) (Health, error)     { return Health{}, nil }
func (healthyTopic) Contents(context.Context) (Contents, error) { return Contents{}, nil }

func TestQueueNamesWhatHoldsJobsBack(t *testing.T) {
	settings := &quirev1.QueueSettings{Values: map[string]string{"max-rate": "10/250ms", "max-concurrency": "2"}}
	for _, c := range []struct {
		holds       *quirev1.QueueHolds
		depth       uint64
		cause, text string
	}{
		{&quirev1.QueueHolds{Limit: "max-rate"}, 9, RateLimited, "`quire queue set t q max-rate=20/250ms`"},
		{&quirev1.QueueHolds{Limit: "max-concurrency"}, 9, ConcurrencyLimited, "max-concurrency=2,"},
		{&quirev1.QueueHolds{Limit: "max-concurrency"}, 2, Held, ""},
		{&quirev1.QueueHolds{Suspects: 3}, 9, SuspectJobs, "3 records"},
		{&quirev1.QueueHolds{Unreadable: 1, UnreadableError: "bad checksum"}, 9, UnreadableJobs, "bad checksum"},
		{&quirev1.QueueHolds{Unreadable: 1, InBucket: true}, 9, BucketUnavailable, "bucket"},
		{&quirev1.QueueHolds{Conflicts: manyConflicts}, 9, ConflictingJobs, "20 times"},
		{&quirev1.QueueHolds{ClaimError: "invalid cursor"}, 9, ClaimsFailing, "invalid cursor"},
		{&quirev1.QueueHolds{RewoundKeys: 3}, 9, KeysRewound, "3 keys"},
		{&quirev1.QueueHolds{Conflicts: 2}, 9, NothingWrong, ""},
	} {
		r, err := Queue(t.Context(), "t", "q", healthyTopic{}, func() (QueueState, error) {
			return QueueState{DescribeQueueResponse: &quirev1.DescribeQueueResponse{Settings: settings, Depth: c.depth, InFlight: 2, Holds: c.holds}}, nil
		})
		if err != nil || r.Cause != c.cause || !strings.Contains(r.What+r.Do, c.text) {
			t.Errorf("%v: got %+v, %v; want %s with %q", c.holds, r, err, c.cause, c.text)
		}
	}
}
