package api

import (
	"context"
	"strconv"

	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Operations is the table of all administrative operations. It must not be modified. An operation is exported if it has
// a method instead of a handler, or if the HTTP server reads its arguments from more than the path.
var Operations = []*Operation{
	ListTopics, DescribeTopic, CreateTopic, AlterTopic, DeleteTopic, SplitTopic,
	ReadBackward, GetRecord, CountRecords, TrimTopic, EraseKeys, CountKeys, listKeyErasures, GetKeyErasure,
	bind(Operation{
		Permission: MayManage, Audit: "merge topic",
		Route: "POST /v1/topics/{topic}/merge", Summary: "Merge the smallest pair of adjacent ranges",
	}, handler[*quirev1.MergeTopicRequest]{
		target:   func(m *quirev1.MergeTopicRequest) *string { return &m.Name },
		fromPath: func(p Path) *quirev1.MergeTopicRequest { return &quirev1.MergeTopicRequest{Name: p("topic")} },
		run: func(ctx context.Context, s *Session, m *quirev1.MergeTopicRequest) (wire.Message, error) {
			return nil, s.backend.Topics.MergeTopic(ctx, m.Name)
		},
	}),
	bind(Operation{
		Permission: MayManage, Audit: "reassign topic",
		Route: "POST /v1/topics/{topic}/reassign", Summary: "Start new segments on the nodes that the current placement selects",
	}, handler[*quirev1.RestripeTopicRequest]{
		target:   func(m *quirev1.RestripeTopicRequest) *string { return &m.Name },
		fromPath: func(p Path) *quirev1.RestripeTopicRequest { return &quirev1.RestripeTopicRequest{Name: p("topic")} },
		run: func(ctx context.Context, s *Session, m *quirev1.RestripeTopicRequest) (wire.Message, error) {
			return nil, s.backend.Topics.RestripeTopic(ctx, m.Name)
		},
	}),
	bind(Operation{
		Permission: MayManage, Audit: "compact topic",
		Route: "POST /v1/topics/{topic}/compact", Summary: "Compact a cache or counter topic now",
	}, handler[*quirev1.CompactTopicRequest]{
		target:   func(m *quirev1.CompactTopicRequest) *string { return &m.Name },
		fromPath: func(p Path) *quirev1.CompactTopicRequest { return &quirev1.CompactTopicRequest{Name: p("topic")} },
		run: func(ctx context.Context, s *Session, m *quirev1.CompactTopicRequest) (wire.Message, error) {
			return nil, s.backend.Topics.CompactTopic(ctx, m.Name)
		},
	}),

	AlterQueue, ResetGroup, PurgeQueue, ResetQueue, previewReset,
	pauseOperation("queue", false, "Stop delivering the records of a queue"),
	pauseOperation("queue", true, "Resume a paused queue"),
	pauseOperation("group", false, "Stop the members of a group from reading"),
	pauseOperation("group", true, "Resume a paused group"),
	deleteOperation("queue", "Delete a queue and its dead letters"),
	deleteOperation("group", "Delete a group"),
	ListKafkaTransactions, DescribeKafkaTransaction, AbortKafkaTransaction,

	DescribeCluster, ListClients, closeClient, ExportAccess, ApplyAccess,
	bind(Operation{
		Permission: MayAdminister, Audit: "remove node",
		Route: "DELETE /v1/cluster/nodes/{node}", Summary: "Permanently remove a dead node",
	}, handler[*quirev1.RemoveNodeRequest]{
		selects:  func(m *quirev1.RemoveNodeRequest) bool { return !m.AcceptLoss },
		target:   func(m *quirev1.RemoveNodeRequest) *string { return &m.Name },
		fromPath: func(p Path) *quirev1.RemoveNodeRequest { return &quirev1.RemoveNodeRequest{Name: p("node")} },
		run: func(ctx context.Context, s *Session, m *quirev1.RemoveNodeRequest) (wire.Message, error) {
			return nil, s.backend.Nodes.RemoveNode(ctx, m.Name)
		},
	}),
	bind(Operation{Permission: MayAdminister, Audit: "remove node and lose"}, handler[*quirev1.RemoveNodeRequest]{
		selects: func(m *quirev1.RemoveNodeRequest) bool { return m.AcceptLoss },
		target:  func(m *quirev1.RemoveNodeRequest) *string { return &m.Name },
		run: func(ctx context.Context, s *Session, m *quirev1.RemoveNodeRequest) (wire.Message, error) {
			return nil, s.backend.Nodes.ForceRemoveNode(ctx, m.Name)
		},
	}),
	drainOperation("drain", false, "Drain a node: move its leadership and replicas to other nodes"),
	drainOperation("undrain", true, "Return a drained node to service"),
	Rebalance, GrowVnodes, SplitVnode, Erase,

	BackUpCatalog,
	bind(Operation{Permission: MayBackUp}, handler[*quirev1.BackupRecordsRequest]{
		run: func(ctx context.Context, s *Session, m *quirev1.BackupRecordsRequest) (wire.Message, error) {
			return s.backups().BackupRecords(ctx, m)
		},
	}),
	checkBucket, deleteOrphans, AdoptBucket,
	describeReadOnly, startReadOnly, endReadOnly, forceEndReadOnly,
}

// The operations on topics.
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
	AlterTopic = bind(Operation{
		Permission: MayManage, Audit: "alter topic",
		View:  shownAs(func(m *quirev1.AlterTopicResponse) view.Topic { return view.TopicOf(m.Topic) }),
		Route: "PATCH /v1/topics/{topic}", Summary: "Change topic settings",
	}, handler[*quirev1.AlterTopicRequest]{
		target: func(m *quirev1.AlterTopicRequest) *string { return &m.Name },
		run: func(ctx context.Context, s *Session, m *quirev1.AlterTopicRequest) (wire.Message, error) {
			t, err := s.backend.Topics.AlterTopic(ctx, m.Name, m.GetSettings().GetValues())
			return &quirev1.AlterTopicResponse{Topic: TopicMessage(&t)}, err
		},
	})
	DeleteTopic = bind(Operation{
		Permission: MayManage, Audit: "delete topic",
		Route: "DELETE /v1/topics/{topic}", Summary: "Delete a topic and its records",
	}, handler[*quirev1.DeleteTopicRequest]{
		target:   func(m *quirev1.DeleteTopicRequest) *string { return &m.Name },
		fromPath: func(p Path) *quirev1.DeleteTopicRequest { return &quirev1.DeleteTopicRequest{Name: p("topic")} },
		run: func(ctx context.Context, s *Session, m *quirev1.DeleteTopicRequest) (wire.Message, error) {
			return nil, s.backend.Topics.DeleteTopic(ctx, m.Name)
		},
	})
	SplitTopic = bind(Operation{
		Permission: MayManage, Audit: "split topic",
		Route: "POST /v1/topics/{topic}/split", Summary: "Split a range at the given key, or split the largest range",
	}, handler[*quirev1.SplitTopicRequest]{
		target: func(m *quirev1.SplitTopicRequest) *string { return &m.Name },
		run: func(ctx context.Context, s *Session, m *quirev1.SplitTopicRequest) (wire.Message, error) {
			return nil, s.backend.Topics.SplitTopic(ctx, m.Name, m.AtKey)
		},
	})
)

// The operations on the cluster.
var (
	DescribeCluster = &Operation{
		Permission: MayMonitor, Frame: wire.TypeClusterStatusRequest,
		Route: "GET /v1/cluster", Summary: "Describe the state of the nodes and of all topic replicas",
	}
	Rebalance = bind(Operation{
		Permission: MayAdminister, Audit: "rebalance",
		Route: "POST /v1/cluster/rebalance", Summary: "Rebalance sealed segments across the current nodes",
	}, handler[*quirev1.PlanRequest]{
		selects: func(m *quirev1.PlanRequest) bool { return m.Plan == quirev1.PlanRequest_PLAN_REBALANCE },
		run: func(ctx context.Context, s *Session, m *quirev1.PlanRequest) (wire.Message, error) {
			return nil, s.backend.Nodes.Rebalance(ctx, !m.Cancel)
		},
	})
	GrowVnodes = bind(Operation{
		Permission: MayAdminister, Audit: "grow vnodes",
		Route: "POST /v1/cluster/vnodes/grow", Summary: "Split the largest vnodes until the target count is reached",
	}, handler[*quirev1.PlanRequest]{
		selects: func(m *quirev1.PlanRequest) bool { return m.Plan == quirev1.PlanRequest_PLAN_GROW_VNODES },
		target:  func(m *quirev1.PlanRequest) *string { return new(strconv.FormatInt(m.Number, 10)) },
		run: func(ctx context.Context, s *Session, m *quirev1.PlanRequest) (wire.Message, error) {
			return nil, s.backend.Vnodes.GrowVnodes(ctx, int(m.Number))
		},
	})
	SplitVnode = bind(Operation{
		Permission: MayAdminister, Audit: "split vnode",
		Route: "POST /v1/cluster/vnodes/{vnode}/split", Summary: "Split a vnode, moving half of its topics to a new one",
	}, handler[*quirev1.PlanRequest]{
		selects: func(m *quirev1.PlanRequest) bool { return m.Plan == quirev1.PlanRequest_PLAN_SPLIT_VNODE },
		target:  func(m *quirev1.PlanRequest) *string { return new(strconv.FormatInt(m.Number, 10)) },
		run: func(ctx context.Context, s *Session, m *quirev1.PlanRequest) (wire.Message, error) {
			return nil, s.backend.Vnodes.SplitVnode(ctx, int(m.Number))
		},
	})
	BackUpCatalog = &Operation{Permission: MayBackUp, Audit: "back up", Frame: wire.TypeBackupCatalogRequest}
)

// drainOperation returns the operation that starts or cancels the drain of a node.
func drainOperation(verb string, cancel bool, summary string) *Operation {
	return bind(Operation{
		Permission: MayAdminister, Audit: verb + " node",
		Route: "POST /v1/cluster/nodes/{node}/" + verb, Summary: summary,
	}, handler[*quirev1.PlanRequest]{
		selects: func(m *quirev1.PlanRequest) bool {
			return m.Plan == quirev1.PlanRequest_PLAN_DRAIN && m.Cancel == cancel
		},
		target: func(m *quirev1.PlanRequest) *string { return &m.Node },
		fromPath: func(p Path) *quirev1.PlanRequest {
			return &quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_DRAIN, Node: p("node"), Cancel: cancel}
		},
		run: func(ctx context.Context, s *Session, m *quirev1.PlanRequest) (wire.Message, error) {
			return nil, s.backend.Nodes.DrainNode(ctx, m.Node, !cancel)
		},
	})
}
