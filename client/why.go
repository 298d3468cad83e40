package client

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/diagnosis"
	"github.com/quirelog/quire/status"
)

// Diagnosis explains why a consumer receives no records.
type Diagnosis struct {
	Topic string
	// Cause is a stable identifier, such as "at_end", "paused" or "no_workers". It is "nothing_wrong" if the broker has
	// records for the consumer.
	Cause string
	// Code is the error code if the cause is that the broker rejects the consumer's requests.
	Code status.Code
	// What is a sentence that explains the cause, and Do is a suggested remedy.
	What, Do string
	// Also is an additional note about hot keys that slow the topic down, or about a failing bucket. It may be empty.
	Also string
	// Severity is "ok", "info", "warning" or "critical". The last two need an operator's attention.
	Severity string

	more *[]diagnosis.Finding // a pointer keeps the type comparable
}

// More returns the further problems of a group or queue, the most severe first. Their causes include "records_missed",
// "retention_near", "handler_hung" and "kafka_transaction". If there is no other problem, the first of them is the diagnosis itself.
func (d Diagnosis) More() (more []Diagnosis) {
	if d.more == nil {
		return nil
	}
	for _, f := range *d.more {
		more = append(more, Diagnosis{Topic: d.Topic, Cause: f.Cause, What: f.What, Do: f.Do, Severity: string(f.Severity)})
	}
	return more
}

func diagnosisOf(r *diagnosis.Result) Diagnosis {
	d := Diagnosis{Topic: r.Topic, Cause: r.Cause, Code: r.Code, What: r.What, Do: r.Do, Also: r.Also, Severity: string(r.Severity)}
	if len(r.More) > 0 {
		d.more = &r.More
	}
	return d
}

// Why diagnoses a reader of a topic at the given position, which may have one filter. An error means that the diagnosis
// itself failed. Only a client with the monitor or admin role learns of dead nodes and full disks.
func (c *Client) Why(ctx context.Context, topic string, from From, filter ...FilterOption) (Diagnosis, error) {
	facts := topicFacts{c, topic}
	var nextMatch diagnosis.Read
	if len(filter) > 0 {
		nextMatch = func(ctx context.Context) (diagnosis.Next, error) { return c.nextMatch(ctx, topic, from, filter) }
	}
	r, err := diagnosis.Reader(ctx, topic, facts, facts.read(from), nextMatch)
	return diagnosisOf(&r), err
}

func (c *Client) nextMatch(ctx context.Context, topic string, from From, filter []FilterOption) (diagnosis.Next, error) {
	opts := make([]ReadOption, len(filter))
	for i := range filter {
		opts[i] = filter[i]
	}
	rest, err := c.Read(ctx, topic, from, opts...)
	if err != nil {
		return diagnosis.Next{}, err
	}
	for rec, err := range rest.All() {
		if gap := (*GapError)(nil); errors.As(err, &gap) {
			return nextGap(&gap.Gap), nil
		}
		return diagnosis.Next{AppendTime: rec.AppendTime}, err
	}
	return diagnosis.Next{}, nil
}

func nextGap(g *Gap) diagnosis.Next {
	return diagnosis.Next{Gap: &diagnosis.Gap{Reason: g.Reason, Records: g.Records, Known: g.Known}}
}

// Why diagnoses the members of the group, like [Client.Why].
func (g *Group) Why(ctx context.Context) (Diagnosis, error) {
	r, err := diagnosis.Group(ctx, g.topic, g.name, topicFacts{g.c, g.topic}, func() (*quirev1.DescribeGroupResponse, error) {
		res := new(quirev1.DescribeGroupResponse)
		err := g.c.request(ctx, &quirev1.DescribeGroupRequest{Topic: g.topic, Group: g.name}, res,
			"diagnosing group "+g.name+" of "+g.topic)
		return res, err
	})
	return diagnosisOf(&r), err
}

// Why diagnoses the consumers of the queue, like [Client.Why].
func (q *Queue) Why(ctx context.Context) (Diagnosis, error) {
	r, err := diagnosis.Queue(ctx, q.topic, q.name, topicFacts{q.c, q.topic}, func() (diagnosis.QueueState, error) {
		res := new(quirev1.DescribeQueueResponse)
		err := q.c.request(ctx, &quirev1.DescribeQueueRequest{Topic: q.topic, Queue: q.name}, res,
			"diagnosing queue "+q.name+" of "+q.topic)
		if err != nil {
			return diagnosis.QueueState{}, err
		}
		// Ignore the error: a broker that is too old for Whoami is also too old to list a queue's consumers.
		login, _ := q.c.Admin().Whoami(ctx)
		return diagnosis.QueueState{DescribeQueueResponse: res, ListsConsumers: feature.Level(login.FeatureLevel).Has(feature.ReaderControl)}, nil
	})
	return diagnosisOf(&r), err
}

// topicFacts implements diagnosis.Source and diagnosis.Prober.
type topicFacts struct {
	c     *Client
	topic string
}

func (f topicFacts) Health(ctx context.Context) (h diagnosis.Health, err error) {
	// Ignore the error: a broker that is too old for Whoami denies the request for the status instead.
	if login, _ := f.c.Admin().Whoami(ctx); login.Lacks("monitor", "") {
		return h, nil
	}
	m, err := f.c.Admin().clusterStatus(ctx)
	if status.CodeOf(err) == status.NotPermitted {
		return h, nil
	}
	return diagnosis.HealthOf(m, f.topic), err
}

func (f topicFacts) Contents(ctx context.Context) (diagnosis.Contents, error) {
	m, err := f.c.Admin().describeTopic(ctx, f.topic)
	return diagnosis.ContentsOf(m), err
}

// WriteObstacle implements diagnosis.ObstacleSource. It finds a tenant's quota if the topics that the client may see use it up.
func (f topicFacts) WriteObstacle(ctx context.Context) string {
	login, _ := f.c.Admin().Whoami(ctx) // errors are ignored, because the diagnosis works without the quota
	tenant := login.Tenant
	if parts := strings.Split(f.topic, "/"); len(parts) == 3 {
		tenant = parts[0]
	}
	tenants, _ := f.c.Admin().listTenants(ctx)
	for _, t := range tenants {
		if limit := t.Quota[QuotaStorage]; login.Name != "" && t.Name == tenant && limit > 0 && t.StoredBytes >= limit {
			return diagnosis.QuotaReached("tenant "+tenant, limit)
		}
	}
	return ""
}

func (f topicFacts) AtCursor(cursor string) diagnosis.Read { return f.read(FromCursor(cursor)) }

func (f topicFacts) AtTime(t time.Time) diagnosis.Read { return f.read(FromTime(t)) }

func (f topicFacts) read(from From) diagnosis.Read {
	return func(ctx context.Context) (diagnosis.Next, error) {
		res, err := f.c.Fetch(ctx, f.topic, from, FetchMaxRecords(1), FetchMaxBytes(1))
		switch {
		case err == nil && res.Gap != nil:
			return nextGap(res.Gap), nil
		case err == nil && len(res.Records) > 0:
			return diagnosis.Next{AppendTime: res.Records[0].AppendTime}, nil
		}
		return diagnosis.Next{}, err
	}
}

// Peek implements diagnosis.JobSource.
func (f topicFacts) Peek(ctx context.Context, m *quirev1.PeekQueueRequest) (*quirev1.PeekQueueResponse, error) {
	page := new(quirev1.PeekQueueResponse)
	return page, f.c.request(ctx, m, page, "diagnosing queue "+m.Queue+" of "+f.topic)
}
