package api

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/status"
)

// Job returns the state of one job, after canceling it or ending its delay if the request asks for that. A change needs
// the permission of a consumer, which could also acknowledge the job, and is audited.
func (q Queues) Job(ctx context.Context, req *quirev1.JobRequest) (res *quirev1.JobResponse, err error) {
	var action string
	switch req.Action {
	case quirev1.JobRequest_ACTION_UNSPECIFIED:
		return inspectRecords[*quirev1.JobResponse](ctx, q.s, req, &req.Topic)
	case quirev1.JobRequest_ACTION_CANCEL:
		action = "cancel job"
	case quirev1.JobRequest_ACTION_RUN:
		action = "run job"
	default:
		return nil, status.New(status.NotSupported, "this broker does not support job action %d: upgrade the broker", req.Action)
	}
	s := q.s.aboutSubject(authz.Subject{Queue: req.Queue, Job: req.Id})
	if err := s.resolve(MayShare, &req.Topic); err != nil {
		return nil, err
	}
	if err = s.admit(ctx, Free); err == nil {
		res, err = coordinate[*quirev1.JobResponse](ctx, s, req)
	}
	return res, s.login.Audit(action, req.Topic, err)
}
