package diagnosis

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

type facts struct {
	health   Health
	contents Contents
}

func (f facts) Health(context.Context) (Health, error)     { return f.health, nil }
func (f facts) Contents(context.Context) (Contents, error) { return f.contents, nil }

func TestQueueCauses(t *testing.T) {
	type description = quirev1.DescribeQueueResponse
	worker := []*quirev1.QueueConsumer{{Name: "w"}}
	for want, state := range map[string]QueueState{
		"paused: the queue is paused, with 3":  {&description{Depth: 3, Paused: true}, true},
		"no_workers: 2 records are waiting":    {&description{Depth: 3, Delayed: 1}, true},
		"nothing_wrong: 3 records are ready":   {&description{Depth: 3, Consumers: worker}, true},
		"nothing_wrong: 4 records are ready":   {&description{Depth: 4}, false},
		"nothing_wrong: 2 records are ready":   {&description{Depth: 3, InFlight: 1}, true},
		"delayed: 3 records are delayed":       {&description{Depth: 3, Delayed: 3}, true},
		"at_end: no records are pending, and ": {&description{Dead: 1}, true},
	} {
		r, err := Queue(t.Context(), "t", "q", facts{}, func() (QueueState, error) { return state, nil })
		if got := r.Cause + ": " + r.What; err != nil || !strings.HasPrefix(got, want) || r.Do == "" || r.Topic != "t" {
			t.Errorf("got %+v, %v; want %s", r, err, want)
		}
	}
}

func TestPausedGroupIsNotReportedAsIdle(t *testing.T) {
	r, err := Group(t.Context(), "t", "g", facts{}, func() (*quirev1.DescribeGroupResponse, error) {
		return &quirev1.DescribeGroupResponse{Paused: true, Lag: &quirev1.Lag{Records: 5}, Members: []*quirev1.GroupMember{{}}}, nil
	})
	if err != nil || r.Cause != Paused || !strings.Contains(r.Do, "`quire group resume t g`") {
		t.Errorf("got %+v, %v", r, err)
	}
}

func TestReaderCauses(t *testing.T) {
	returns := func(n Next, err error) Read { return func(context.Context) (Next, error) { return n, err } }
	nothing, record := returns(Next{}, nil), returns(Next{AppendTime: time.Unix(1, 0)}, nil)
	for _, c := range []struct {
		want            string
		facts           facts
		next, nextMatch Read
	}{
		{Blocked, facts{health: Health{Blocked: 1, Ranges: 1}}, nil, nil},
		{DiskFull, facts{health: Health{Blocked: 1, FullDisks: []string{"n1"}}}, nothing, nil},
		{Empty, facts{}, nothing, nil},
		{AtEnd, facts{contents: Contents{LiveKeys: true}}, nothing, nil},
		{FilteredOut, facts{}, record, nothing},
		{NothingWrong, facts{}, record, record},
		{BehindGap, facts{}, returns(Next{Gap: &Gap{Reason: "trim"}}, nil), record},
		{Refused, facts{}, returns(Next{}, status.New(status.TopicNotFound, "no topic")), nil},
	} {
		if r, err := Reader(t.Context(), "t", c.facts, c.next, c.nextMatch); err != nil || r.Cause != c.want {
			t.Errorf("got %+v, %v; want %s", r, err, c.want)
		}
	}
}

// An operator who follows a remedy must not take records from the application, or use up their attempts.
func TestRemediesDoNotConsumeRecords(t *testing.T) {
	type description = quirev1.DescribeQueueResponse
	consumes := regexp.MustCompile(`\b(consume|claim|ack|nack|reject|purge|reset|discard)\b`)
	for _, r := range []Result{
		groupResult("t", "g", &quirev1.DescribeGroupResponse{}),
		groupResult("t", "g", &quirev1.DescribeGroupResponse{Paused: true}),
		queueResult("t q", QueueState{&description{Depth: 3}, true}),
		queueResult("t q", QueueState{&description{Depth: 3}, false}),
		queueResult("t q", QueueState{&description{Depth: 3, InFlight: 3}, true}),
		queueResult("t q", QueueState{&description{Depth: 3, InFlight: 2, Full: true}, true}),
		queueResult("t q", QueueState{&description{Dead: 1}, true}),
	} {
		if consumes.MatchString(r.Do) {
			t.Errorf("the remedy for %s is %q", r.Cause, r.Do)
		}
	}
}
