package api

import (
	"context"
	"strconv"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// Operation is an administrative operation: who may perform it, how it is audited, and how each protocol names it.
type Operation struct {
	Permission Permission
	// Audit is the action in the audit log. It is empty if the operation changes nothing.
	Audit string
	// Frame is the request type of the native protocol. The response has the next type.
	Frame wire.Type
	// Route is the HTTP method and path, or empty if there is none. Summary describes it in the OpenAPI document.
	Route, Summary string

	// decode returns the arguments in a native request. It reports false if the request is another operation that
	// shares the frame type. decode and run are nil for an operation with a result.
	decode func(wire.Message) (Command, bool)
	run    func(context.Context, Backend, Command) error
}

// Command holds the arguments of an operation without a result.
type Command struct {
	// Target is the topic, node or number that the operation applies to, as it appears in the audit log.
	Target       string
	Group, Queue string
	Key          []byte
	Number       int
	Stop         bool
}

// NumberCommand returns the Command for an operation whose only argument is the number n.
func NumberCommand(n int) Command { return Command{Target: strconv.Itoa(n), Number: n} }

// IsCommand reports whether op has no result, and is performed with Admin.Run.
func (op *Operation) IsCommand() bool { return op.run != nil }

// DecodeCommand returns the operation and the arguments of a native request that has no result.
func DecodeCommand(t wire.Type, m wire.Message) (*Operation, Command, error) {
	for _, op := range Operations {
		if op.Frame != t || !op.IsCommand() {
			continue
		}
		if c, ok := op.decode(m); ok {
			return op, c, nil
		}
	}
	return nil, Command{}, status.New(status.NotSupported, "this broker does not support this kind of %v: upgrade the broker", t)
}

// Operations is the table of all administrative operations. It must not be modified.
var Operations = []*Operation{
	ListTopics, DescribeTopic, CreateTopic, AlterTopic, DeleteTopic, SplitTopic,
	ReadBackward, GetRecord, CountRecords, TrimTopic,
	{
		Permission: MayManage, Audit: "merge topic", Frame: wire.TypeMergeTopicRequest,
		Route: "POST /v1/topics/{topic}/merge", Summary: "Merge the smallest pair of adjacent ranges",
		decode: named, run: onTarget(Backend.MergeTopic),
	},
	{
		Permission: MayManage, Audit: "reassign topic", Frame: wire.TypeRestripeTopicRequest,
		Route: "POST /v1/topics/{topic}/reassign", Summary: "Start new segments on the nodes that the current placement selects",
		decode: named, run: onTarget(Backend.RestripeTopic),
	},
	{
		Permission: MayManage, Audit: "compact topic", Frame: wire.TypeCompactTopicRequest,
		Route: "POST /v1/topics/{topic}/compact", Summary: "Compact a cache or counter topic now",
		decode: named, run: onTarget(Backend.CompactTopic),
	},

	AlterQueue, ResetGroup, PurgeQueue, ResetQueue, PreviewReset, PauseQueue, ResumeQueue, PauseGroup, ResumeGroup,
	{
		Permission: MayManage, Audit: "delete group or queue", Frame: wire.TypeDeleteReaderRequest,
		Route: "DELETE /v1/topics/{topic}/queues/{queue}", Summary: "Delete a queue and its dead letters",
		decode: reader(true), run: deleteReader,
	},
	{
		Permission: MayManage, Audit: "delete group or queue", Frame: wire.TypeDeleteReaderRequest,
		Route: "DELETE /v1/topics/{topic}/groups/{group}", Summary: "Delete a group",
		decode: reader(false), run: deleteReader,
	},

	DescribeCluster, ListClients, CloseClient, ExportAccess, ApplyAccess,
	{
		Permission: MayAdminister, Audit: "remove node", Frame: wire.TypeRemoveNodeRequest,
		Route: "DELETE /v1/cluster/nodes/{node}", Summary: "Permanently remove a dead node",
		decode: removal(false), run: onTarget(Backend.RemoveNode),
	},
	{
		Permission: MayAdminister, Audit: "remove node and lose", Frame: wire.TypeRemoveNodeRequest,
		decode: removal(true), run: onTarget(Backend.ForceRemoveNode),
	},
	{
		Permission: MayAdminister, Audit: "drain node", Frame: wire.TypePlanRequest,
		Route: "POST /v1/cluster/nodes/{node}/drain", Summary: "Drain a node: move its leadership and replicas to other nodes",
		decode: drainPlan(false),
		run:    func(ctx context.Context, b Backend, c Command) error { return b.DrainNode(ctx, c.Target, true) },
	},
	{
		Permission: MayAdminister, Audit: "undrain node", Frame: wire.TypePlanRequest,
		Route: "POST /v1/cluster/nodes/{node}/undrain", Summary: "Return a drained node to service",
		decode: drainPlan(true),
		run:    func(ctx context.Context, b Backend, c Command) error { return b.DrainNode(ctx, c.Target, false) },
	},
	Rebalance, GrowVnodes, SplitVnode, BackUpCatalog, BackUpRecords,
	CheckBucket, DeleteOrphans, AdoptBucket, Erase,
}

// These entries of Operations are named so that servers can refer to them. Each returns a result, or takes
// arguments that are not part of its URL path.
var (
	ListTopics = &Operation{
		Permission: MayDescribe, Frame: wire.TypeListTopicsRequest,
		Route: "GET /v1/topics", Summary: "List the topics",
	}
	DescribeTopic = &Operation{
		Permission: MayDescribe, Frame: wire.TypeDescribeTopicRequest,
		Route: "GET /v1/topics/{topic}", Summary: "Describe a topic",
	}
	CreateTopic = &Operation{
		Permission: MayManage, Audit: "create topic", Frame: wire.TypeCreateTopicRequest,
		Route: "PUT /v1/topics/{topic}", Summary: "Create a topic, or return the existing one if its type and settings match",
	}
	AlterTopic = &Operation{
		Permission: MayManage, Audit: "alter topic", Frame: wire.TypeAlterTopicRequest,
		Route: "PATCH /v1/topics/{topic}", Summary: "Change topic settings",
	}
	DeleteTopic = &Operation{
		Permission: MayManage, Audit: "delete topic", Frame: wire.TypeDeleteTopicRequest,
		Route: "DELETE /v1/topics/{topic}", Summary: "Delete a topic and its records",
		decode: named, run: onTarget(Backend.DeleteTopic),
	}
	SplitTopic = &Operation{
		Permission: MayManage, Audit: "split topic", Frame: wire.TypeSplitTopicRequest,
		Route: "POST /v1/topics/{topic}/split", Summary: "Split a range at the given key, or split the largest range",
		decode: func(m wire.Message) (Command, bool) {
			req := m.(*quirev1.SplitTopicRequest)
			return Command{Target: req.Name, Key: req.AtKey}, true
		},
		run: func(ctx context.Context, b Backend, c Command) error { return b.SplitTopic(ctx, c.Target, c.Key) },
	}
	AlterQueue = &Operation{
		Permission: MayManage, Audit: "alter queue", Frame: wire.TypeAlterQueueRequest,
		Route: "PATCH /v1/topics/{topic}/queues/{queue}", Summary: "Change queue settings: max_attempts, order, backoff",
	}
	ResetGroup = &Operation{
		Permission: MayManage, Audit: "reset group", Frame: wire.TypeResetGroupRequest,
		Route: "POST /v1/topics/{topic}/groups/{group}/reset", Summary: "Reset a group to an earlier or later position",
	}
	DescribeCluster = &Operation{
		Permission: MayMonitor, Frame: wire.TypeClusterStatusRequest,
		Route: "GET /v1/cluster", Summary: "Describe the state of the nodes and of all topic replicas",
	}
	Rebalance = &Operation{
		Permission: MayAdminister, Audit: "rebalance", Frame: wire.TypePlanRequest,
		Route: "POST /v1/cluster/rebalance", Summary: "Rebalance sealed segments across the current nodes",
		decode: func(m wire.Message) (Command, bool) {
			req := m.(*quirev1.PlanRequest)
			return Command{Stop: req.Cancel}, req.Plan == quirev1.PlanRequest_PLAN_REBALANCE
		},
		run: func(ctx context.Context, b Backend, c Command) error { return b.Rebalance(ctx, !c.Stop) },
	}
	GrowVnodes = &Operation{
		Permission: MayAdminister, Audit: "grow vnodes", Frame: wire.TypePlanRequest,
		Route: "POST /v1/cluster/vnodes/grow", Summary: "Split the largest vnodes until the target count is reached",
		decode: numberPlan(quirev1.PlanRequest_PLAN_GROW_VNODES),
		run:    func(ctx context.Context, b Backend, c Command) error { return b.GrowVnodes(ctx, c.Number) },
	}
	SplitVnode = &Operation{
		Permission: MayAdminister, Audit: "split vnode", Frame: wire.TypePlanRequest,
		Route: "POST /v1/cluster/vnodes/{vnode}/split", Summary: "Split a vnode, moving half of its topics to a new one",
		decode: numberPlan(quirev1.PlanRequest_PLAN_SPLIT_VNODE),
		run:    func(ctx context.Context, b Backend, c Command) error { return b.SplitVnode(ctx, c.Number) },
	}
	BackUpCatalog = &Operation{Permission: MayBackUp, Audit: "back up", Frame: wire.TypeBackupCatalogRequest}
	BackUpRecords = &Operation{Permission: MayBackUp, Frame: wire.TypeBackupRecordsRequest}
)

// onTarget adapts a Backend method whose only argument is a name, so that it can be used as Operation.run.
func onTarget(method func(Backend, context.Context, string) error) func(context.Context, Backend, Command) error {
	return func(ctx context.Context, b Backend, c Command) error { return method(b, ctx, c.Target) }
}

// named is the Operation.decode function for a native request whose only argument is its "name" field.
func named(m wire.Message) (Command, bool) {
	return Command{Target: m.(interface{ GetName() string }).GetName()}, true
}

func reader(queue bool) func(wire.Message) (Command, bool) {
	return func(m wire.Message) (Command, bool) {
		req := m.(*quirev1.DeleteReaderRequest)
		return Command{Target: req.Topic, Group: req.Group, Queue: req.Queue}, (req.Queue != "") == queue
	}
}

func deleteReader(ctx context.Context, b Backend, c Command) error {
	_, err := b.Handle(ctx, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: c.Target, Group: c.Group, Queue: c.Queue})
	return err
}

func removal(acceptLoss bool) func(wire.Message) (Command, bool) {
	return func(m wire.Message) (Command, bool) {
		req := m.(*quirev1.RemoveNodeRequest)
		return Command{Target: req.Name}, req.AcceptLoss == acceptLoss
	}
}

func drainPlan(cancel bool) func(wire.Message) (Command, bool) {
	return func(m wire.Message) (Command, bool) {
		req := m.(*quirev1.PlanRequest)
		return Command{Target: req.Node}, req.Plan == quirev1.PlanRequest_PLAN_DRAIN && req.Cancel == cancel
	}
}

func numberPlan(plan quirev1.PlanRequest_Plan) func(wire.Message) (Command, bool) {
	return func(m wire.Message) (Command, bool) {
		req := m.(*quirev1.PlanRequest)
		return NumberCommand(int(req.Number)), req.Plan == plan
	}
}
