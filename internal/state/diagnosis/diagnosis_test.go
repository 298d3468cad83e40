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
		"paused: the queue is paused, with 3": {&description{Depth: 3, Paused: true}, true},
		"no_workers: 2 records are waiting":   {&description{Depth: 3, Delayed: 1}, true},
		"nothing_wrong: 3 records are ready":  {&description{Depth: 3, Consumers: worker}, true},
		"nothing_wrong: 4 records are ready":  {&description{Depth: 4}, false},
		"nothing_wrong: 2 records are ready":  {&description{Depth: 3, InFlight: 1}, true},
		"delayed: 3 records are delayed":      {&description{Depth: 3, Delayed: 3}, true},
		"no_workers: 1 record is waiting":     {&description{Depth: 5, Counts: &quirev1.QueueCounts{Ready: 1, Blocked: 4}}, true},
		"no_workers: about 5 records are":     {&description{Depth: 5, Counts: &quirev1.QueueCounts{Ready: 5, Estimated: true}}, true},
		"delayed: no record is ready: 1 waiting for a retry, 0 delayed, 4 blocked": {
			&description{Depth: 5, Delayed: 1, Counts: &quirev1.QueueCounts{Retrying: 1, Blocked: 4}}, true,
		},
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

func TestFindingsAreRankedBySeverity(t *testing.T) {
	type description = quirev1.DescribeQueueResponse
	near, hung := &quirev1.RetentionRisk{Setting: "retention-age", Limit: "1h30m", Percent: 140}, &quirev1.ExtendedLease{Extensions: 10}
	for want, d := range map[string]*description{
		"at_end/ok":               {},
		"records_missed/critical": {Missed: 2},
		"held_by_consumers/info":  {Depth: 1, InFlight: 1, LongestLease: &quirev1.ExtendedLease{Extensions: 9, HeldMs: 90_000}},
		"handler_hung/warning":    {Depth: 1, InFlight: 1, LongestLease: &quirev1.ExtendedLease{Extensions: 1, HeldMs: 3_600_000}},
		"records_missed/critical retention_near/warning handler_hung/warning": {
			Depth: 2, InFlight: 1, Missed: 1, Retention: near, LongestLease: hung,
		},
		"no_workers/warning records_missed/critical retention_near/warning": {Depth: 2, Missed: 1, Retention: near},
	} {
		r, err := Queue(t.Context(), "t", "q", facts{}, func() (QueueState, error) { return QueueState{d, true}, nil })
		got := r.Cause + "/" + string(r.Severity)
		for _, f := range r.More {
			got += " " + f.Cause + "/" + string(f.Severity)
		}
		if got != want || err != nil {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	}
	if f := retentionFinding(readerName{"queue", "t", "q"}, near); !strings.Contains(f.Do, "`quire topic set t retention-age=3h90m`") {
		t.Errorf("the remedy is %q", f.Do)
	}
	if f := missedFinding(t.Context(), facts{contents: Contents{Compacted: true}}, readerName{}, 1, ""); f.Severity != Warning {
		t.Errorf("compaction is reported as %+v", f)
	}
}

func TestShortageIsNamedBeforeConsumersAreBlamed(t *testing.T) {
	quota, hung := QuotaReached("tenant shop", 1024), &quirev1.ExtendedLease{Extensions: 10}
	for _, c := range []struct {
		want, reported string
		health         Health
		paused         bool
	}{
		{want: "handler_hung"},
		{want: "storage_quota", reported: quota},
		{want: "storage_quota", reported: quota, health: Health{FullDisks: []string{"n1"}}},
		{want: "paused storage_quota", reported: quota, paused: true},
		{want: "disk_full handler_hung", reported: SomeDiskFull},
		{want: "disk_full handler_hung", health: Health{FullDisks: []string{"n1"}}},
		{want: "key_memory_full handler_hung", reported: SomeKeyMemoryFull},
		{want: "key_memory_full handler_hung", health: Health{KeyMemoryFull: true}},
	} {
		d := &quirev1.DescribeQueueResponse{Depth: 3, InFlight: 3, QuotaError: c.reported, LongestLease: hung, Paused: c.paused}
		r, err := Queue(t.Context(), "t", "q", facts{health: c.health}, func() (QueueState, error) { return QueueState{d, true}, nil })
		got := r.Cause
		for _, f := range r.More {
			got += " " + f.Cause
		}
		if got != c.want || err != nil {
			t.Errorf("%+v: got %s, %v", c, got, err)
		}
	}
}

func TestRemediesCoverWhatBrokerCannotSee(t *testing.T) {
	reader := readerName{"queue", "t", "q"}
	hidden, _ := rejection("t", status.New(status.TopicNotFound, "no topic"))
	for want, do := range map[string]string{
		"handlers hang":                                 queueResult(reader, QueueState{&quirev1.DescribeQueueResponse{Depth: 1}, true}).Do,
		"only if the handler hangs":                     hungFinding(reader, &quirev1.ExtendedLease{Extensions: 10}).Do,
		"your tenant and permissions":                   hidden.Do,
		"`quire topic set t retention-hold-bytes=7GiB`": missedFinding(t.Context(), facts{contents: Contents{HoldBytes: 3 << 30}}, reader, 1, "").Do,
	} {
		if !strings.Contains(do, want) {
			t.Errorf("the remedy %q lacks %q", do, want)
		}
	}
}

func TestCommandQuotesNames(t *testing.T) {
	for name, want := range map[string]string{
		"q":         "`quire queue peek t q`",
		"a; it's b": "`quire queue peek t 'a; it'\\''s b'`",
		"--yes":     "`quire queue peek -- t --yes`",
		"a`b":       "`quire queue peek t $'a\\x60b'`",
	} {
		if got := (readerName{"queue", "t", name}).command("peek"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// The command line's tests follow most remedies. These need a fault, so only their text is checked.
func TestRemediesForFaultsAnnounceLosses(t *testing.T) {
	nothing := func(context.Context) (Next, error) { return Next{}, nil }
	blocked, _ := Reader(t.Context(), "t", facts{health: Health{Blocked: 1}}, nothing, nil)
	full, _ := Reader(t.Context(), "t", facts{health: Health{FullDisks: []string{"n1"}}}, nothing, nil)
	readOnly := regexp.MustCompile("`quire (cluster status|tenant list|queue peek t q)`")
	loses, announces := regexp.MustCompile(`lower retention|delet|trim|discard|purge`), regexp.MustCompile(`deletes|destroys`)
	for _, r := range []Result{
		blocked, full, stuckResult("jobs", &quirev1.StuckTransactions{}), stuckResult("jobs", &quirev1.StuckTransactions{Topic: "u"}),
		queueResult(readerName{"queue", "t", "q"}, QueueState{&quirev1.DescribeQueueResponse{Depth: 3, OverQuota: 1}, true}),
		queueResult(readerName{"queue", "t", "q"}, QueueState{&quirev1.DescribeQueueResponse{Depth: 3, InFlight: 2, Full: true}, true}),
	} {
		if strings.Contains(readOnly.ReplaceAllString(r.Do, ""), "`") || loses.MatchString(r.Do) && !announces.MatchString(r.Do) {
			t.Errorf("the remedy for %s is %q", r.Cause, r.Do)
		}
	}
}

func TestKeyOrderIsBlamedOnlyIfNothingIsReady(t *testing.T) {
	for _, c := range []struct {
		counts      *quirev1.QueueCounts
		delayed     uint64
		cause, what string
	}{
		{&quirev1.QueueCounts{Ready: 2}, 0, NothingWrong, "2 records are ready"},
		{&quirev1.QueueCounts{Ready: 1, Blocked: 1}, 0, NothingWrong, "1 record is ready"},
		{&quirev1.QueueCounts{Blocked: 2}, 0, Held, "order=key"},
		{nil, 0, Held, "order=key"},
		{&quirev1.QueueCounts{Delayed: 2}, 2, Delayed, "2 records are delayed and 1 record is claimed"},
	} {
		d := &quirev1.DescribeQueueResponse{Depth: 3, InFlight: 1, Delayed: c.delayed, Counts: c.counts}
		d.Settings = &quirev1.QueueSettings{Values: map[string]string{"order": "key"}}
		if r := queueResult(readerName{"queue", "t", "q"}, QueueState{d, true}); r.Cause != c.cause || !strings.Contains(r.What, c.what) {
			t.Errorf("with %v: got %+v, want %s", c.counts, r, c.cause)
		}
	}
}

func TestPendingJobsDoNotHideDeadLetters(t *testing.T) {
	for cause, d := range map[string]*quirev1.DescribeQueueResponse{
		AtEnd:         {Dead: 2},
		Delayed:       {Dead: 2, Depth: 1, Delayed: 1},
		NoWorkers:     {Dead: 2, Depth: 1},
		RecordsMissed: {Dead: 2, Missed: 1},
	} {
		r, err := Queue(t.Context(), "t", "q", facts{}, func() (QueueState, error) { return QueueState{d, true}, nil })
		if err != nil || r.Cause != cause || strings.Count(r.What, "dead letters") != 1 || !strings.Contains(r.Do, "`quire queue dead list t q`") {
			t.Errorf("got %+v, %v; want %s with the dead letters", r, err, cause)
		}
	}
}

func TestLongLeaseMayBeARequestedWait(t *testing.T) {
	f := hungFinding(readerName{"queue", "t", "q"}, &quirev1.ExtendedLease{Extensions: hungExtensions})
	if !strings.Contains(f.What, "asked to retry later") || !strings.Contains(f.Do, "worker's log") {
		t.Errorf("got %+v", f)
	}
}

func TestKafkaLagNamesPartitionsWithoutOffset(t *testing.T) {
	for parts, want := range map[uint32]string{0: "its lag is 0 records", 2: "the lag leaves out 2 partitions without a committed offset"} {
		if r := kafkaGroupResult("t", &quirev1.DescribeGroupResponse{UncommittedParts: parts}); !strings.HasSuffix(r.What, want) {
			t.Errorf("got %q, want it to end in %q", r.What, want)
		}
	}
}

func TestMissedRecordsOfPartitionsMayBeAborted(t *testing.T) {
	for partitions, want := range map[string]bool{"": false, "0": false, "3": true} {
		topic := &quirev1.Topic{Type: "log", Settings: &quirev1.TopicSettings{Values: map[string]string{"partitions": partitions}}}
		f := missedFinding(t.Context(), facts{contents: ContentsOf(&quirev1.DescribeTopicResponse{Topic: topic})}, readerName{}, 5, "")
		if strings.Contains(f.What, "aborted") != want || strings.Contains(f.Do, "produce them again") == want {
			t.Errorf("with partitions=%s: got %+v", partitions, f)
		}
	}
}
