package client

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// This file holds what listings and redrives do with a broker that lacks feature.JobLists.

// peekPage returns a page of jobs, which is empty after an error. An older broker can list leased and retrying ones, the latter
// among the delayed. Its page tokens are valid in a listing by state too.
func (q *Queue) peekPage(ctx context.Context, m *quirev1.PeekQueueRequest) (*quirev1.PeekQueueResponse, error) {
	page, doing := &quirev1.PeekQueueResponse{}, "listing records of queue "+q.name+" of "+q.topic
	err := q.c.request(ctx, m, page, doing)
	retrying := m.State == quirev1.JobListState_JOB_LIST_STATE_RETRYING
	if status.CodeOf(err) != status.NotSupported || !retrying && m.State != quirev1.JobListState_JOB_LIST_STATE_LEASED {
		return page, err
	}
	m.State, m.Delayed = 0, retrying
	err = q.c.request(ctx, m, page, doing)
	page.Records = slices.DeleteFunc(page.Records, func(p *quirev1.PeekedRecord) bool { return retrying && p.Record.Attempt == 0 })
	return page, err
}

// settleByAnyID performs the request for m. For an older broker, it first replaces the IDs of jobs with those of their dead letters.
func (q *Queue) settleByAnyID(ctx context.Context, request *call, m *quirev1.SettleDeadLettersRequest) error {
	if slices.ContainsFunc(m.Ids, isJobID) {
		request.traits.Feature = feature.JobLists
	}
	_, err := q.c.doWithRetries(ctx, request)
	if status.CodeOf(err) != status.NotSupported || request.traits.Feature != feature.JobLists {
		return err
	}
	m.Ids, request.traits.Feature = slices.Clone(m.Ids), feature.Initial
	for i, id := range m.Ids {
		if !isJobID(id) {
			continue
		}
		job, err := q.JobStatus(ctx, id)
		if code := status.CodeOf(err); err != nil && code != status.RecordNotFound && code != status.NotSupported {
			return err
		}
		m.Ids[i] = cmp.Or(job.DeadLetter, id)
	}
	_, err = q.c.doWithRetries(ctx, request)
	return err
}

func isJobID(id string) bool {
	_, err := queue.PlaceOfID(id)
	_, _, isLetter := queue.ParseLetterID(id)
	return err == nil && !isLetter
}
