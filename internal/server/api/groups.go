package api

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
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
	return share[*quirev1.SyncGroupResponse](ctx, g.s, wire.TypeSyncGroupRequest, req, &req.Topic)
}

// List returns a page of the names of a topic's groups.
func (g Groups) List(ctx context.Context, topic, after string) (*quirev1.ListReadersResponse, error) {
	req := &quirev1.ListReadersRequest{Topic: topic, After: after}
	return view[*quirev1.ListReadersResponse](ctx, g.s, wire.TypeListReadersRequest, req, &req.Topic)
}

// Describe returns the members and the lag of a group.
func (g Groups) Describe(ctx context.Context, req *quirev1.DescribeGroupRequest) (*quirev1.DescribeGroupResponse, error) {
	res, err := view[*quirev1.DescribeGroupResponse](ctx, g.s, wire.TypeDescribeGroupRequest, req, &req.Topic)
	g.s.redactStuck(res.GetStuck())
	return res, err
}

// Reset moves a group to another position.
func (g Groups) Reset(ctx context.Context, req *quirev1.ResetGroupRequest) (*quirev1.ResetGroupResponse, error) {
	return manage[*quirev1.ResetGroupResponse](ctx, g.s, ResetGroup, req, &req.Topic)
}
