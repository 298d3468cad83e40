package api

import (
	"context"

	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/queue"
)

// The entries of Operations that change groups and queues.
var (
	AlterQueue = bind(Operation{
		Permission: MayManage, Audit: "alter queue", View: shownAs(view.QueueSettingsOf),
		Route: "PATCH /v1/topics/{topic}/queues/{queue}", Summary: "Change queue settings: max_attempts, order, backoff, max_backoff, max_rate, max_concurrency",
	}, handler[*quirev1.AlterQueueRequest]{
		target: func(m *quirev1.AlterQueueRequest) *string { return &m.Topic },
		run:    alterQueue,
	})
	ResetGroup = bind(Operation{
		Permission: MayManage, Audit: "reset group",
		Route: "POST /v1/topics/{topic}/groups/{group}/reset", Summary: "Reset a group to an earlier or later position",
	}, handler[*quirev1.ResetGroupRequest]{
		target: func(m *quirev1.ResetGroupRequest) *string { return &m.Topic },
		run:    toCoordinator[*quirev1.ResetGroupRequest],
	})
	PurgeQueue = bind(Operation{
		Permission: MayManage, Audit: "purge queue", View: shownAs(view.ResetEffectOf[*quirev1.ResetQueueResponse]),
		Route: "POST /v1/topics/{topic}/queues/{queue}/purge", Summary: "Remove all records from a queue, except its dead letters",
	}, handler[*quirev1.ResetQueueRequest]{
		selects: func(m *quirev1.ResetQueueRequest) bool { return m.Purge },
		target:  func(m *quirev1.ResetQueueRequest) *string { return &m.Topic },
		run:     toCoordinator[*quirev1.ResetQueueRequest],
	})
	ResetQueue = bind(Operation{
		Permission: MayManage, Audit: "reset queue", View: shownAs(view.ResetEffectOf[*quirev1.ResetQueueResponse]),
		Route: "POST /v1/topics/{topic}/queues/{queue}/reset", Summary: "Reset a queue to an earlier or later position",
	}, handler[*quirev1.ResetQueueRequest]{
		selects: func(m *quirev1.ResetQueueRequest) bool { return !m.Purge },
		target:  func(m *quirev1.ResetQueueRequest) *string { return &m.Topic },
		run:     toCoordinator[*quirev1.ResetQueueRequest],
	})
	// previewReset is the dry run of a purge or reset. It has no HTTP route of its own: clients select it with
	// the dry-run parameter of the purge and reset routes.
	previewReset = bind(Operation{
		Permission: MayManage, View: shownAs(view.ResetEffectOf[*quirev1.PreviewResetResponse]),
	}, handler[*quirev1.PreviewResetRequest]{
		target: func(m *quirev1.PreviewResetRequest) *string { return &m.Topic },
		run:    toCoordinator[*quirev1.PreviewResetRequest],
	})
)

// toCoordinator is the handler.run function of an operation that the coordinator of a group or queue performs.
func toCoordinator[Req wire.Message](ctx context.Context, s *Session, req Req) (wire.Message, error) {
	return coordinate[wire.Message](ctx, s, req)
}

// alterQueue is the handler of AlterQueue. Workers cannot tell a restored job from a record, so restoring needs the permission to write one.
func alterQueue(ctx context.Context, s *Session, m *quirev1.AlterQueueRequest) (wire.Message, error) {
	if len(m.RestoredJobs) > 0 {
		if err := s.resolve(MayWrite, &m.Topic); err != nil {
			return nil, err
		}
	}
	return toCoordinator(ctx, s, m)
}

// pauseOperation returns the operation that pauses or resumes a group or a queue. The kind is "group" or "queue".
func pauseOperation(kind string, resume bool, summary string) *Operation {
	verb := "pause"
	if resume {
		verb = "resume"
	}
	return bind(Operation{
		Permission: MayManage, Audit: verb + " " + kind,
		Route: "POST /v1/topics/{topic}/" + kind + "s/{" + kind + "}/" + verb, Summary: summary,
	}, handler[*quirev1.PauseRequest]{
		selects: func(m *quirev1.PauseRequest) bool { return m.Resume == resume && (m.Group != "") == (kind == "group") },
		target:  func(m *quirev1.PauseRequest) *string { return &m.Topic },
		fromPath: func(p Path) *quirev1.PauseRequest {
			return &quirev1.PauseRequest{Topic: p("topic"), Group: p("group"), Queue: p("queue"), Resume: resume}
		},
		run: func(ctx context.Context, s *Session, m *quirev1.PauseRequest) (wire.Message, error) {
			return s.backend.Coordinator.Handle(ctx, wire.TypePauseRequest, m)
		},
	})
}

// deleteOperation returns the operation that deletes a group or a queue. The kind is "group" or "queue".
func deleteOperation(kind, summary string) *Operation {
	return bind(Operation{
		Permission: MayManage, Audit: "delete group or queue",
		Route: "DELETE /v1/topics/{topic}/" + kind + "s/{" + kind + "}", Summary: summary,
	}, handler[*quirev1.DeleteReaderRequest]{
		selects: func(m *quirev1.DeleteReaderRequest) bool { return (m.Queue != "") == (kind == "queue") },
		target:  func(m *quirev1.DeleteReaderRequest) *string { return &m.Topic },
		fromPath: func(p Path) *quirev1.DeleteReaderRequest {
			return &quirev1.DeleteReaderRequest{Topic: p("topic"), Group: p("group"), Queue: p("queue")}
		},
		run: func(ctx context.Context, s *Session, m *quirev1.DeleteReaderRequest) (wire.Message, error) {
			return s.backend.Coordinator.Handle(ctx, wire.TypeDeleteReaderRequest, m)
		},
	})
}

// Peek returns a page of a queue's leased or delayed records without claiming them.
func (q Queues) Peek(ctx context.Context, req *quirev1.PeekQueueRequest) (*quirev1.PeekQueueResponse, error) {
	return inspectRecords[*quirev1.PeekQueueResponse](ctx, q.s, req, &req.Topic)
}

type (
	// ReasonTally counts dead letters by failure reason, summed over the pages that Queues.CountDeadReasons
	// returns.
	ReasonTally = queue.ReasonTally
	// ReasonCount is the number of dead letters that have one failure reason.
	ReasonCount = queue.ReasonCount
)

// CountDeadReasons counts a page of a queue's dead letters by reason.
func (q Queues) CountDeadReasons(ctx context.Context, req *quirev1.CountDeadReasonsRequest) (*quirev1.CountDeadReasonsResponse, error) {
	return inspectRecords[*quirev1.CountDeadReasonsResponse](ctx, q.s, req, &req.Topic)
}

// SettleDeadByReason redrives or discards one page of a queue's dead letters. The request selects either those
// with a given failure reason or all of them.
func (q Queues) SettleDeadByReason(ctx context.Context, req *quirev1.SettleDeadByReasonRequest) (*quirev1.SettleDeadByReasonResponse, error) {
	return settleDead[*quirev1.SettleDeadByReasonResponse](ctx, q.s, req, &req.Topic, req.Redrive)
}
