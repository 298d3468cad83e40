package diagnosis

import (
	"cmp"
	"fmt"
)

// These causes describe why a queue holds back records that are due.
const (
	RateLimited        = "rate_limited"
	ConcurrencyLimited = "concurrency_limited"
	SuspectJobs        = "suspect_jobs"
	UnreadableJobs     = "unreadable_jobs"
	ConflictingJobs    = "conflicting_jobs"
	ClaimsFailing      = "claims_failing"
	KeysRewound        = "keys_rewound"
)

// manyConflicts is the number of failed conditions of one job that ordinary contention is unlikely to cause.
const manyConflicts = 20

// unlessLimited returns r, the diagnosis of a queue, unless r finds records for the workers and a limit holds them back.
func unlessLimited(reader readerName, q QueueState, r Result) Result {
	limit := q.Holds.GetLimit()
	if limit == "" || q.InFlight+q.Delayed >= q.Depth || r.Cause != NothingWrong && r.Cause != Held && r.Cause != TooManyOpen {
		return r
	}
	value := q.GetSettings().GetValues()[limit]
	r = Result{
		Cause: RateLimited, Severity: Info,
		What: fmt.Sprintf("the queue delivers as fast as its setting %s=%s allows, and further records wait for their turn", limit, value),
		Do:   "wait, or raise the limit with " + command("queue set", reader.topic, reader.name, limit+"="+scaleCount(value)),
	}
	if limit == "max-concurrency" {
		r.Cause = ConcurrencyLimited
		r.What = fmt.Sprintf("the queue has reached its setting %s=%s, and further records wait for a running job to end", limit, value)
		if q.InFlight == 0 {
			r.What += "; a job that was canceled, or claimed before a broker failed, counts until its worker lets go or its lease expires"
		}
	}
	return r
}

// scaleCount doubles the number with which a limit starts.
func scaleCount(limit string) string {
	count := number.FindString(limit)
	return scaleNumbers(count, 2) + limit[len(count):]
}

// unreadableFinding reports the records that a queue has set aside because it cannot read them.
func unreadableFinding(q QueueState, h *Health) *Finding {
	n := q.Holds.GetUnreadable()
	if n == 0 {
		return nil
	}
	const meanwhile = "; other records are delivered meanwhile, and these follow without losing an attempt"
	f := &Finding{
		Cause: UnreadableJobs, Severity: Critical, What: fmt.Sprintf("%s postponed, because reading failed: %s", recordsAre(n), q.Holds.UnreadableError),
		Do: "fix the problem that `quire cluster status` reports" + meanwhile,
	}
	if q.Holds.InBucket {
		f.Cause, f.Do = BucketUnavailable, cmp.Or(h.BucketRemedy, "check the bucket and the network")+meanwhile
	}
	return f
}

// suspectFinding reports the records that are retried alone.
func suspectFinding(reader readerName, q QueueState) *Finding {
	n := q.Holds.GetSuspects()
	if n == 0 {
		return nil
	}
	return &Finding{
		Cause: SuspectJobs, Severity: Warning,
		What: recordsAre(n) + " retried in turn, because their leases have expired together with others; one of them may be killing its worker",
		Do: "check why the workers stop, or whether the lease is too short; a job that keeps failing alone becomes a dead letter, which " +
			reader.command("dead list") + " shows",
	}
}

// conflictFinding reports a job whose transaction keeps failing its condition.
func conflictFinding(q QueueState) *Finding {
	n := q.Holds.GetConflicts()
	if n < manyConflicts {
		return nil
	}
	return &Finding{
		Cause: ConflictingJobs, Severity: Warning,
		What: fmt.Sprintf("the transaction of one job has failed its condition %d times", n),
		Do:   "check that the handler reads the key again on each delivery, and use order=key if many jobs write the same key",
	}
}

// claimsFailingResult returns the diagnosis of a queue whose last claim has failed.
func claimsFailingResult(q QueueState) Result {
	return Result{
		Cause: ClaimsFailing, Severity: Critical,
		What: "the last claim failed, because the queue cannot read its topic: " + q.Holds.ClaimError,
		Do:   "fix the problem that `quire cluster status` or the broker's log reports, and restart any worker that has stopped",
	}
}

// rewoundFinding reports the keys that a repair has moved back to the start of the topic.
func rewoundFinding(q QueueState) *Finding {
	n := q.Holds.GetRewoundKeys()
	if n == 0 {
		return nil
	}
	return &Finding{
		Cause: KeysRewound, Severity: Warning,
		What: fmt.Sprintf("an earlier version lost the queue's place in the backlog of %s, whose jobs are delivered again from the start "+
			"of the topic, including finished and purged ones", plural(uint64(n), "key")),
		Do: "let the workers catch up, and check that they tolerate repeated jobs",
	}
}
