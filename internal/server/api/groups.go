package api

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Groups consumes topics through consumer groups. Its requests and responses are the messages of the native
// protocol, and its methods may modify their requests.
type Groups struct{ s *Session }

// Groups returns the session's operations on consumer groups.
func (s *Session) Groups() Groups { return Groups{s} }

// Sync performs one step of the group membership protocol, for clients that implement that protocol themselves.
// Other clients use a Member.
func (g Groups) Sync(ctx context.Context, req *quirev1.SyncGroupRequest) (*quirev1.SyncGroupResponse, error) {
	return share[*quirev1.SyncGroupResponse](ctx, g.s, req, &req.Topic)
}

// List returns a page of the names of a topic's groups.
func (g Groups) List(ctx context.Context, topic, after string) (*quirev1.ListReadersResponse, error) {
	req := &quirev1.ListReadersRequest{Topic: topic, After: after}
	return inspect[*quirev1.ListReadersResponse](ctx, g.s, req, &req.Topic)
}

// Describe returns the members and the lag of a group.
func (g Groups) Describe(ctx context.Context, req *quirev1.DescribeGroupRequest) (*quirev1.DescribeGroupResponse, error) {
	if req.Kafka {
		return g.describeKafka(ctx, req.Topic, req.Group)
	}
	res, err := inspect[*quirev1.DescribeGroupResponse](ctx, g.s, req, &req.Topic)
	g.s.redactStuck(res.GetStuck())
	return res, err
}

// Reset moves a group to another position.
func (g Groups) Reset(ctx context.Context, req *quirev1.ResetGroupRequest) (*quirev1.ResetGroupResponse, error) {
	m, err := ResetGroup.Do(ctx, g.s, req)
	res, _ := m.(*quirev1.ResetGroupResponse)
	return res, err
}
