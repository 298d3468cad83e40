package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Backlog is the backlog of a group or queue during the last hour. Its coordinator keeps it in memory, so it has a gap before a
// restart or a move.
type Backlog struct {
	// From and To are the period that the points could cover.
	From, To time.Time
	// Points are about 30 seconds apart, oldest first.
	Points []BacklogPoint
	// Limited indicates that the coordinator had more active groups and queues than it can record, which may explain a gap.
	Limited bool
}

// BacklogPoint is the backlog at one time.
type BacklogPoint struct {
	Time time.Time
	// Lag is the number of uncommitted or unacknowledged records.
	Lag uint64
	// Ready, Leased and Retrying are set only for a queue.
	Ready, Leased, Retrying uint64
	// Estimated indicates that the numbers may not be exact.
	Estimated bool
	// AfterGap indicates that nothing is known about the time since the previous point, or since From.
	AfterGap bool
}

// History returns the group's lag during the last hour.
func (g *Group) History(ctx context.Context) (Backlog, error) {
	return g.c.readerHistory(ctx, &quirev1.ReaderHistoryRequest{Topic: g.topic, Group: g.name})
}

// History returns the queue's backlog during the last hour.
func (q *Queue) History(ctx context.Context) (Backlog, error) {
	return q.c.readerHistory(ctx, &quirev1.ReaderHistoryRequest{Topic: q.topic, Queue: q.name})
}

// History returns the group's lag in the topic during the last hour.
func (g *KafkaGroup) History(ctx context.Context) (Backlog, error) {
	return g.c.readerHistory(ctx, &quirev1.ReaderHistoryRequest{Topic: g.topic, Group: g.name, Kafka: true})
}

func (c *Client) readerHistory(ctx context.Context, m *quirev1.ReaderHistoryRequest) (Backlog, error) {
	var res quirev1.ReaderHistoryResponse
	if err := c.request(ctx, m, &res, "reading the history of "+m.Group+m.Queue+" of "+m.Topic); err != nil {
		return Backlog{}, err
	}
	b := Backlog{From: time.UnixMicro(res.FromUs).UTC(), To: time.UnixMicro(res.ToUs).UTC(), Limited: res.Limited}
	for _, p := range res.Points {
		b.Points = append(b.Points, BacklogPoint{time.UnixMicro(p.TimeUs).UTC(), p.Lag, p.Ready, p.Leased, p.Retrying, p.Estimated, p.AfterGap})
	}
	return b, nil
}
