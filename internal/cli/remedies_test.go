package cli_test

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli"
	"github.com/quirelog/quire/record"
)

// onCall is an operator who diagnoses one topic. Its group and its queue have a name that needs quoting.
type onCall struct {
	t           *testing.T
	addr, topic string
	c           *client.Client
	g           *client.Group
	q           *client.Queue
}

// readerName returns the name of the group or of the queue.
func readerName(kind string) string { return "my " + kind }

func (o *onCall) must(_ any, err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

// quire runs a command line, whose words may be in single quotes, and returns its output.
func (o *onCall) quire(line string) string {
	o.t.Helper()
	args := regexp.MustCompile(`'[^']*'|\S+`).FindAllString(line, -1)
	for i := range args {
		args[i] = strings.Trim(args[i], "'")
	}
	var out strings.Builder
	if cli.Main(o.t.Context(), args, strings.NewReader("typed by the operator\n"), &out, &out, []string{"QUIRE_ADDR=" + o.addr}) != 0 {
		o.t.Fatalf("quire %s: %s", line, &out)
	}
	return out.String()
}

func (o *onCall) produce(n, size int) {
	for range n {
		o.must(o.c.Produce(o.t.Context(), o.topic, record.Record{Key: []byte("k"), Value: make([]byte, size)}))
	}
}

func (o *onCall) claim() client.Job {
	jobs, err := o.q.Claim(o.t.Context(), 1, client.ClaimConsumer("worker-7"))
	o.must(nil, err)
	return jobs[0]
}

// data summarizes everything that a remedy could consume or destroy.
func (o *onCall) data() string {
	topic, err := o.c.Admin().DescribeTopic(o.t.Context(), o.topic)
	o.must(nil, err)
	g, err := o.g.Describe(o.t.Context())
	o.must(nil, err)
	q, err := o.q.Describe(o.t.Context())
	o.must(nil, err)
	return fmt.Sprintf("records=%d lag=%d depth=%d leased=%d dead=%d", topic.Records(), g.Lag.Records, q.Depth, q.InFlight, q.Dead)
}

// remedyCase is a situation that `quire why` recognizes.
type remedyCase struct {
	// reader is "group", "queue", or "" for a plain reader.
	reader, cause string
	arrange       func(context.Context, *onCall)
	// shows is in the output of the remedy's commands, if they only inform.
	shows string
	// act is the part of the remedy that is not a command, if there is one.
	act func(context.Context, *onCall)
}

func nearRetention(ctx context.Context, o *onCall) {
	o.must(o.c.Admin().AlterTopic(ctx, o.topic, map[string]string{"segment-bytes": "64KiB", "retention-bytes": "480KiB"}))
	o.produce(5, 100<<10)
}

var remedyCases = []remedyCase{
	{cause: "empty", arrange: func(context.Context, *onCall) {}, act: func(_ context.Context, o *onCall) { o.produce(1, 1) }},
	{reader: "group", cause: "paused", arrange: func(ctx context.Context, o *onCall) { o.produce(3, 1); o.must(nil, o.g.Pause(ctx)) }},
	{
		reader: "group", cause: "no_members", arrange: func(_ context.Context, o *onCall) { o.produce(3, 1) }, shows: "LAG",
		act: func(ctx context.Context, o *onCall) { o.must(o.g.Join(ctx)) },
	},
	{reader: "group", cause: "retention_near", arrange: nearRetention},
	{reader: "queue", cause: "retention_near", arrange: nearRetention},
	{reader: "queue", cause: "paused", arrange: func(ctx context.Context, o *onCall) { o.produce(3, 1); o.must(nil, o.q.Pause(ctx)) }},
	{
		reader: "queue", cause: "no_workers", arrange: func(_ context.Context, o *onCall) { o.produce(3, 1) }, shows: "depth",
		act: func(_ context.Context, o *onCall) { o.claim() },
	},
	{
		reader: "queue", cause: "at_end", shows: "dAAAA",
		arrange: func(ctx context.Context, o *onCall) {
			o.produce(1, 1)
			o.must(nil, o.q.Reject(ctx, o.claim().Receipt))
			o.must(client.Collect(o.q.DeadLetters(ctx))) // waits until the dead letter is stored
		},
		act: func(ctx context.Context, o *onCall) { o.must(o.q.RedriveAll(ctx)) },
	},
	{
		reader: "queue", cause: "held_by_consumers", shows: "worker-7",
		arrange: func(ctx context.Context, o *onCall) {
			o.must(o.q.Alter(ctx, map[string]string{"order": "key"}))
			o.produce(2, 1)
			o.claim()
		},
	},
	{
		reader: "queue", cause: "handler_hung", shows: "worker-7",
		arrange: func(ctx context.Context, o *onCall) {
			o.produce(1, 1)
			job := o.claim()
			for range 10 {
				o.must(nil, o.q.Extend(ctx, time.Minute, job.Receipt))
			}
		},
	},
	{
		reader: "queue", cause: "records_missed",
		arrange: func(ctx context.Context, o *onCall) {
			o.produce(3, 1)
			o.must(o.c.Admin().TrimTopic(ctx, o.topic, client.FromEnd()))
			o.produce(2, 1)
		},
	},
}

// An operator pastes every command that `quire why` prints. That must cost the application nothing, and must end the problem or
// show what the remedy promises.
func TestRemediesHelpAndDestroyNothing(t *testing.T) {
	addr := broker(t)
	for i, c := range remedyCases {
		t.Run(c.reader+"/"+c.cause, func(t *testing.T) {
			ctx, topic := t.Context(), fmt.Sprint("t", i)
			conn, err := client.Dial(ctx, addr)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			o := &onCall{t, addr, topic, conn, conn.Group(topic, readerName("group")), conn.Queue(topic, readerName("queue"))}
			o.must(conn.Admin().CreateTopic(ctx, topic, client.TopicConfig{}))
			o.must(o.q.Alter(ctx, nil))
			o.must(o.g.Reset(ctx, client.FromStart()))
			c.arrange(ctx, o)

			why := "why " + topic
			if c.reader != "" {
				why += " --" + c.reader + " '" + readerName(c.reader) + "'"
			}
			advice, before, shown := o.quire(why), o.data(), ""
			if !strings.Contains(advice, c.cause+": ") {
				t.Fatalf("the diagnosis is %s", advice)
			}
			for _, m := range regexp.MustCompile("`quire ([^`]*)`").FindAllStringSubmatch(advice, -1) {
				shown += o.quire(m[1])
			}
			if after := o.data(); after != before || !strings.Contains(shown, c.shows) {
				t.Fatalf("following %sturned %s into %s, and showed %q", advice, before, after, shown)
			}
			if c.act != nil {
				c.act(ctx, o)
			}
			if again := o.quire(why); (c.shows == "" || c.act != nil) && strings.Contains(again, c.cause+": ") {
				t.Errorf("after following %sthe diagnosis is still %s", advice, again)
			}
		})
	}
}
