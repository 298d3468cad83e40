package diagnosis

import (
	"context"
	"fmt"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/queue"
)

// sampledRetries is the number of retrying jobs whose errors a diagnosis reads.
const sampledRetries = 20

// JobSource is a Source that can list the jobs of the topic's queues.
type JobSource interface {
	Peek(context.Context, *quirev1.PeekQueueRequest) (*quirev1.PeekQueueResponse, error)
}

// withRetryReason adds to r the most frequent reason among a sample of the retrying jobs, if one is known.
func withRetryReason(ctx context.Context, src Source, reader readerName, q QueueState, r Result) Result {
	jobs, ok := src.(JobSource)
	if !ok || q.Counts.GetRetrying() == 0 {
		return r
	}
	tally, sampled := sampleRetries(ctx, jobs, reader)
	counts := tally.Counts()
	if len(counts) == 0 {
		return r
	}
	switch top := counts[0]; {
	case top.Count >= q.Counts.Retrying:
		r.What += "; the last error of each retrying job is "
	case sampled >= q.Counts.Retrying:
		r.What += fmt.Sprintf("; the last error of %d of the %d retrying jobs is ", top.Count, sampled)
	default:
		r.What += fmt.Sprintf("; the last error of %d in a sample of %d retrying jobs is ", top.Count, sampled)
	}
	r.What += fmt.Sprintf("%.200q", counts[0].Reason)
	r.Do += "; " + reader.command("job reasons") + " counts the retries by their errors"
	return r
}

// sampleRetries counts the reasons of the first retrying jobs, except empty ones. It ignores errors, since the diagnosis works
// without the reasons.
func sampleRetries(ctx context.Context, jobs JobSource, reader readerName) (tally queue.ReasonTally, sampled uint64) {
	after := ""
	for range 2 * queue.MaxParts { // a shard has a page for its memory and one for its disk
		page, err := jobs.Peek(ctx, &quirev1.PeekQueueRequest{
			Topic: reader.topic, Queue: reader.name, State: quirev1.JobListState_JOB_LIST_STATE_RETRYING, After: after, Limit: uint32(sampledRetries - sampled),
		})
		for _, p := range page.GetRecords() {
			errors := p.Record.GetErrors()
			if sampled++; len(errors) > 0 && errors[len(errors)-1].Reason != "" {
				tally.Add(queue.ReasonCount{Reason: errors[len(errors)-1].Reason, Count: 1})
			}
		}
		if after = page.GetNext(); err != nil || after == "" || sampled >= sampledRetries {
			break
		}
	}
	return tally, sampled
}
