package api

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/diagnosis"
	"github.com/quirelog/quire/status"
)

// Diagnosis explains why a consumer receives no records.
type Diagnosis = diagnosis.Result

// matchTimeout limits the search for a record that matches a reader's filter.
const matchTimeout = 5 * time.Second

// Why explains why a reader at the given position receives no records. The filter may be nil. The diagnosis
// makes ordinary requests through the client's session, so the client's permissions and quota apply.
func (l Log) Why(ctx context.Context, topic string, from Start, filter *Filter) (Diagnosis, error) {
	read := func(filter Filter) diagnosis.Read {
		return func(ctx context.Context) (diagnosis.Next, error) {
			return l.next(ctx, FetchRequest{Topic: topic, Start: from, Filter: filter, MaxRecords: 1, MaxBytes: 1})
		}
	}
	var nextMatch diagnosis.Read
	if filter != nil {
		nextMatch = read(*filter)
	}
	return diagnosis.Reader(ctx, topic, topicFacts{l.s, topic}, read(Filter{}), nextMatch)
}

var gapNames = map[GapReason]string{
	GapRetention: "retention", GapOverflow: "overflow", GapLost: "lost", GapCompaction: "compaction", logreader.GapTrim: "trim",
}

// next fetches until it finds a record or a gap, or reaches the end of the topic.
func (l Log) next(ctx context.Context, req FetchRequest) (next diagnosis.Next, err error) {
	for deadline := time.Now().Add(matchTimeout); time.Now().Before(deadline); {
		d, err := l.Fetch(ctx, req)
		if err != nil {
			return next, err
		}
		if d.Gap != nil {
			next.Gap = &diagnosis.Gap{Reason: gapNames[d.Gap.Reason], Records: d.Gap.Records, Known: d.Gap.Known}
		}
		err = d.Each(new(batch.Reader), func(v *batch.View, _ int) error {
			next.AppendTime = v.AppendTime.Time()
			return nil
		})
		if d.Release(); err != nil || d.AtEnd || next != (diagnosis.Next{}) {
			return next, err
		}
		req.Start = Start{Kind: StartCursor, Cursor: d.Cursor}
	}
	return next, status.New(status.Timeout, "no record matched the filter within %v of searching: start from a later position", matchTimeout)
}

// Why explains why the members of a consumer group receive no records.
func (g Groups) Why(ctx context.Context, topic, group string) (Diagnosis, error) {
	return diagnosis.Group(ctx, topic, group, topicFacts{g.s, topic}, func() (*quirev1.DescribeGroupResponse, error) {
		return g.Describe(ctx, &quirev1.DescribeGroupRequest{Topic: topic, Group: group})
	})
}

// WhyKafka is like Why for a Kafka group.
func (g Groups) WhyKafka(ctx context.Context, topic, group string) (Diagnosis, error) {
	return diagnosis.KafkaGroup(ctx, topic, group, topicFacts{g.s, topic}, func() (*quirev1.DescribeGroupResponse, error) {
		return g.Describe(ctx, &quirev1.DescribeGroupRequest{Topic: topic, Group: group, Kafka: true})
	})
}

// Why explains why the consumers of a queue receive no records.
func (q Queues) Why(ctx context.Context, topic, queue string) (Diagnosis, error) {
	return diagnosis.Queue(ctx, topic, queue, topicFacts{q.s, topic}, func() (diagnosis.QueueState, error) {
		res, err := q.Describe(ctx, &quirev1.DescribeQueueRequest{Topic: topic, Queue: queue})
		return diagnosis.QueueState{DescribeQueueResponse: res, ListsConsumers: true}, err
	})
}

// topicFacts implements diagnosis.Source and diagnosis.Prober.
type topicFacts struct {
	s     *Session
	topic string
}

func (f topicFacts) Health(ctx context.Context) (h diagnosis.Health, err error) {
	if !f.s.hasRole(MayMonitor) {
		return h, nil
	}
	s, err := f.s.Admin().ClusterStatus(ctx)
	return diagnosis.HealthOf(ClusterMessage(&s), f.topic), err
}

func (f topicFacts) Contents(ctx context.Context) (diagnosis.Contents, error) {
	d, err := f.s.Admin().DescribeTopic(ctx, f.topic)
	return diagnosis.ContentsOf(DescriptionMessage(&d)), err
}

func (f topicFacts) AtCursor(cursor string) diagnosis.Read {
	return f.read(Start{Kind: StartCursor, Cursor: cursor})
}

func (f topicFacts) AtTime(t time.Time) diagnosis.Read {
	return f.read(Start{Kind: StartTime, Time: ident.TimestampOf(t)})
}

func (f topicFacts) read(from Start) diagnosis.Read {
	return func(ctx context.Context) (diagnosis.Next, error) {
		return f.s.Log().next(ctx, FetchRequest{Topic: f.topic, Start: from, MaxRecords: 1, MaxBytes: 1})
	}
}

// Peek implements diagnosis.JobSource.
func (f topicFacts) Peek(ctx context.Context, m *quirev1.PeekQueueRequest) (*quirev1.PeekQueueResponse, error) {
	return f.s.Queues().Peek(ctx, m)
}
