package api

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/queue"
)

// The entries of Operations that stop, restart and move groups and queues.
var (
	PurgeQueue = &Operation{
		Permission: MayManage, Audit: "purge queue", Frame: wire.TypeResetQueueRequest,
		Route: "POST /v1/topics/{topic}/queues/{queue}/purge", Summary: "Remove all records from a queue, except its dead letters",
	}
	ResetQueue = &Operation{
		Permission: MayManage, Audit: "reset queue", Frame: wire.TypeResetQueueRequest,
		Route: "POST /v1/topics/{topic}/queues/{queue}/reset", Summary: "Reset a queue to an earlier or later position",
	}
	// PreviewReset is the dry run of a purge or reset. It has no HTTP route of its own: clients select it with
	// the dry-run parameter of the purge and reset routes.
	PreviewReset = &Operation{Permission: MayManage, Frame: wire.TypePreviewResetRequest}

	PauseQueue  = pauseOperation("queue", false, "Stop delivering the records of a queue")
	ResumeQueue = pauseOperation("queue", true, "Resume a paused queue")
	PauseGroup  = pauseOperation("group", false, "Stop the members of a group from reading")
	ResumeGroup = pauseOperation("group", true, "Resume a paused group")
)

// pauseOperation returns the administrative operation that pauses or resumes a consumer group or a queue. The
// kind is "group" or "queue".
func pauseOperation(kind string, resume bool, summary string) *Operation {
	verb := "pause"
	if resume {
		verb = "resume"
	}
	return &Operation{
		Permission: MayManage, Audit: verb + " " + kind, Frame: wire.TypePauseRequest,
		Route: "POST /v1/topics/{topic}/" + kind + "s/{" + kind + "}/" + verb, Summary: summary,
		decode: func(m wire.Message) (Command, bool) {
			req := m.(*quirev1.PauseRequest)
			return Command{Target: req.Topic, Group: req.Group, Queue: req.Queue}, req.Resume == resume && (req.Group != "") == (kind == "group")
		},
		run: func(ctx context.Context, b Backend, c Command) error {
			_, err := b.Handle(ctx, wire.TypePauseRequest, &quirev1.PauseRequest{Topic: c.Target, Group: c.Group, Queue: c.Queue, Resume: resume})
			return err
		},
	}
}

// Reset purges a queue or moves it to another position.
func (q Queues) Reset(ctx context.Context, req *quirev1.ResetQueueRequest) (*quirev1.ResetQueueResponse, error) {
	op := ResetQueue
	if req.Purge {
		op = PurgeQueue
	}
	return manage[*quirev1.ResetQueueResponse](ctx, q.s, op, req, &req.Topic)
}

// PreviewReset returns what a reset of a group or queue would change.
func (a Admin) PreviewReset(ctx context.Context, req *quirev1.PreviewResetRequest) (*quirev1.PreviewResetResponse, error) {
	return manage[*quirev1.PreviewResetResponse](ctx, a.s, PreviewReset, req, &req.Topic)
}

// Peek returns a page of a queue's leased or delayed records without claiming them.
func (q Queues) Peek(ctx context.Context, req *quirev1.PeekQueueRequest) (*quirev1.PeekQueueResponse, error) {
	return viewRecords[*quirev1.PeekQueueResponse](ctx, q.s, wire.TypePeekQueueRequest, req, &req.Topic)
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
	return viewRecords[*quirev1.CountDeadReasonsResponse](ctx, q.s, wire.TypeCountDeadReasonsRequest, req, &req.Topic)
}

// SettleDeadByReason redrives or discards one page of a queue's dead letters. The request selects either those
// with a given failure reason or all of them.
func (q Queues) SettleDeadByReason(ctx context.Context, req *quirev1.SettleDeadByReasonRequest) (*quirev1.SettleDeadByReasonResponse, error) {
	return settleDead[*quirev1.SettleDeadByReasonResponse](ctx, q.s, wire.TypeSettleDeadByReasonRequest, req, &req.Topic, req.Redrive)
}
