package queues

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// lastError returns the last error of a job, or nil.
func lastError(p *quirev1.PeekedRecord) *quirev1.JobError {
	if errors := p.Record.Errors; len(errors) > 0 {
		return errors[len(errors)-1]
	}
	return nil
}

// scan calls visit with successive pages of a listing, until it returns false or about deadScanTime has passed. It returns the
// token of the next page. It changes m.
func (pk *peeker) scan(ctx context.Context, m *quirev1.PeekQueueRequest, visit func([]*quirev1.PeekedRecord) bool) (next string, _ error) {
	for began := time.Now(); ; {
		page, err := pk.peek(ctx, m)
		if err != nil {
			return "", err
		}
		if m.After = page.Next; !visit(page.Records) || page.Next == "" || time.Since(began) >= deadScanTime {
			return page.Next, nil
		}
	}
}

// peekByReason is like peek, and leaves out the jobs that do not have the reason in m, if that has one.
func (pk *peeker) peekByReason(ctx context.Context, m *quirev1.PeekQueueRequest) (_ *quirev1.PeekQueueResponse, err error) {
	if m.Reason == nil {
		return pk.peek(ctx, m)
	}
	all := &quirev1.PeekQueueRequest{Topic: m.Topic, Queue: m.Queue, Delayed: m.Delayed, State: m.State, After: m.After, Limit: m.Limit}
	out, reason := &quirev1.PeekQueueResponse{}, rq.SanitizeReason(*m.Reason)
	out.Next, err = pk.scan(ctx, all, func(jobs []*quirev1.PeekedRecord) bool {
		out.Records = slices.DeleteFunc(jobs, func(p *quirev1.PeekedRecord) bool { return lastError(p).GetReason() != reason })
		return len(out.Records) == 0
	})
	return out, err
}

// countReasons is like deadLetters.countReasons for the jobs that wait for a retry.
func (pk *peeker) countReasons(ctx context.Context, m *quirev1.CountDeadReasonsRequest) (*quirev1.CountDeadReasonsResponse, error) {
	retrying := &quirev1.PeekQueueRequest{Topic: m.Topic, Queue: m.Queue, State: quirev1.JobListState_JOB_LIST_STATE_RETRYING, After: m.After, Limit: maxClaim}
	var tally rq.ReasonTally
	first := map[string]bool{} // the jobs in memory come first, and are listed again if they are parked meanwhile
	next, err := pk.scan(ctx, retrying, func(jobs []*quirev1.PeekedRecord) bool {
		for _, p := range jobs {
			id := p.Record.Id
			if first[id] {
				continue
			}
			if id != "" && len(first) < rq.Window {
				first[id] = true
			}
			tally.Add(rq.ReasonCount{Reason: lastError(p).GetReason(), Count: 1, Latest: ident.Timestamp(lastError(p).GetTimeUs())})
		}
		return true
	})
	return reasonsResponse(&tally, next), err
}
