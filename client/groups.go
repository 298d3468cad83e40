package client

import (
	"context"
	"iter"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Group is a handle to a consumer group on a topic. The members of a group divide the topic's keys among
// themselves and read each key in order, and the broker stores their progress. Use [Group.Process] to handle one
// record at a time, or [Group.Join] to poll for batches. A Group is safe for concurrent use.
type Group struct {
	c           *Client
	topic, name string
}

// Group returns a handle to the named consumer group of a topic. It does not contact the broker; the group is
// created when its first member joins.
func (c *Client) Group(topic, name string) *Group { return &Group{c, topic, name} }

// Lag describes how far a reader is behind the end of a topic.
type Lag struct {
	Records uint64
	// Oldest is the write time of the oldest unread record, or zero if there is none.
	Oldest time.Time
	// Estimated indicates that Records is not exact, for example for a member that reads only some keys of a range.
	Estimated bool
}

func lagOf(m *quirev1.Lag) Lag {
	if m.GetOldestUs() == 0 {
		return Lag{Records: m.GetRecords(), Estimated: m.GetEstimated()}
	}
	return Lag{m.Records, ident.Timestamp(m.OldestUs).Time(), m.Estimated}
}

// GroupDescription describes a consumer group.
type GroupDescription struct {
	// Cursor is the group's committed position. It can be used like any other cursor.
	Cursor  string
	Lag     Lag
	Members []MemberInfo
	// Paused indicates that the members read nothing. See [Group.Pause].
	Paused bool
}

// MemberInfo describes a member of a consumer group.
type MemberInfo struct {
	ID   uint64
	Name string
	// Parts is the size of the member's assignment. The group divides the keyspace into equal parts, and this is
	// the number of them that the member owns. If the group assigns whole ranges, it counts ranges instead.
	Parts int
	Lag   Lag
}

// Describe returns the members of the group and their lag.
func (g *Group) Describe(ctx context.Context) (GroupDescription, error) {
	var res quirev1.DescribeGroupResponse
	err := g.c.request(ctx, &quirev1.DescribeGroupRequest{Topic: g.topic, Group: g.name}, &res,
		"describing group "+g.name+" of "+g.topic)
	info := GroupDescription{Cursor: res.Cursor, Lag: lagOf(res.Lag), Paused: res.Paused}
	for _, m := range res.Members {
		info.Members = append(info.Members, MemberInfo{m.Member, m.Name, int(m.Parts), lagOf(m.Lag)})
	}
	return info, err
}

// Reset moves the group forward or backward to the given position and returns the new cursor. The members
// continue from there. Reset creates a missing group, unless the topic has a queue with that name.
func (g *Group) Reset(ctx context.Context, to From) (cursor string, err error) {
	var res quirev1.ResetGroupResponse
	err = g.c.request(ctx, &quirev1.ResetGroupRequest{Topic: g.topic, Group: g.name, Start: startOf(to)}, &res,
		"resetting group "+g.name+" of "+g.topic)
	return res.Cursor, err
}

// Delete deletes the group and its position. A later Join creates a new group.
func (g *Group) Delete(ctx context.Context) error {
	return g.c.deleteReader(ctx, &quirev1.DeleteReaderRequest{Topic: g.topic, Group: g.name})
}

// Delete deletes the queue and its dead letters. Using the queue afterwards creates a new one.
func (q *Queue) Delete(ctx context.Context) error {
	return q.c.deleteReader(ctx, &quirev1.DeleteReaderRequest{Topic: q.topic, Queue: q.name})
}

func (c *Client) deleteReader(ctx context.Context, m *quirev1.DeleteReaderRequest) error {
	return c.request(ctx, m, &quirev1.DeleteReaderResponse{}, "deleting "+m.Group+m.Queue+" of "+m.Topic)
}

// Groups returns an iterator over the names of a topic's groups. The iteration stops after an error.
func (a *Admin) Groups(ctx context.Context, topic string) iter.Seq2[string, error] {
	return a.readers(ctx, topic, false)
}

// Queues returns an iterator over the names of a topic's queues. The iteration stops after an error.
func (a *Admin) Queues(ctx context.Context, topic string) iter.Seq2[string, error] {
	return a.readers(ctx, topic, true)
}

func (a *Admin) readers(ctx context.Context, topic string, queues bool) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		after := ""
		for more := true; more; {
			var res quirev1.ListReadersResponse
			err := a.c.request(ctx, &quirev1.ListReadersRequest{Topic: topic, Queues: queues, After: after}, &res,
				"listing the groups or queues of "+topic)
			if err != nil {
				yield("", err)
				return
			}
			for _, name := range res.Names {
				if !yield(name, nil) {
					return
				}
				after = name
			}
			more = res.More && len(res.Names) > 0
		}
	}
}
