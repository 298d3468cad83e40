package diagnosis

import (
	"context"
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Group diagnoses the members of a consumer group.
func Group(
	ctx context.Context, topic, group string, src Source, describe func() (*quirev1.DescribeGroupResponse, error),
) (Result, error) {
	return diagnose(ctx, topic, src, func(h *Health) (Result, error) {
		g, err := describe()
		if err != nil {
			return Result{}, err
		}
		reader := readerName{"group", topic, group}
		r := unlessBucketFails(ctx, src, h, groupResult(reader, g), func(p Prober) Read { return p.AtCursor(g.Cursor) })
		if len(g.Members) > 0 && g.GetLag().GetRecords() > 0 {
			r = behindObstacle(r, groupObstacle(ctx, src, h))
		}
		missed := missedFinding(ctx, src, reader, g.Missed, "this problem ends when a member has accepted the gap and committed past it")
		r = withFindings(r, missed, retentionFinding(reader, g.Retention))
		return behindTxns(ctx, src, r, txnReader{starved: groupStarved(ctx, src, g)}), nil
	})
}

func groupResult(reader readerName, g *quirev1.DescribeGroupResponse) (r Result) {
	lag, idle := g.GetLag().GetRecords(), 0
	for _, m := range g.Members {
		if m.Parts == 0 {
			idle++
		}
	}
	switch {
	case g.Stuck != nil:
		return stuckResult("members", g.Stuck)
	case g.Paused:
		r.Cause, r.What = Paused, fmt.Sprintf("the group is paused, with a lag of %s", plural(lag, "record"))
		r.Do = "resume it with " + reader.command("resume")
	case len(g.Members) == 0:
		r.Cause, r.What = NoMembers, fmt.Sprintf("the group has no members and a lag of %s", plural(lag, "record"))
		r.Do = "start the application that reads this group, or check that it uses this topic and group; " +
			reader.command("describe") + " shows the group's lag"
		if lag == 0 {
			r.Severity = Info
		}
	case lag == 0:
		r.Cause, r.What, r.Do = AtEnd, "the group has read all records", waitForRecords
	case idle > 0:
		r.Cause, r.What = TooManyMembers, fmt.Sprintf("%d of %d members have nothing to read yet", idle, len(g.Members))
		r.Do = "wait for the other members to finish their current records; while any node runs the first release, " +
			"each range has only one consumer"
	default:
		r.Cause, r.What = NothingWrong, fmt.Sprintf("%s ready to be read by %s", recordsAre(lag), plural(uint64(len(g.Members)), "member"))
		r.Do = "run " + reader.command("describe") + " to find the lagging member, and check it"
	}
	return r
}

// stuckResult returns the diagnosis for transactions that are waiting for a topic to accept their writes. inputs is the
// word for what they block in the meantime: "members" or "jobs".
func stuckResult(inputs string, s *quirev1.StuckTransactions) Result {
	waited := (time.Duration(s.WaitedMs) * time.Millisecond).Round(time.Second)
	if s.Topic == "" {
		return Result{
			Cause: StuckTransactions,
			What: fmt.Sprintf("transactions have waited %v for a topic on which you have no permission, "+
				"and their %s are held until they finish", waited, inputs),
			Do: "ask an administrator to run `quire cluster status`; the transactions finish automatically once the topic is writable",
		}
	}
	return Result{
		Cause: StuckTransactions,
		What: fmt.Sprintf("transactions have waited %v for topic %q, and their %s are held until they finish: %s",
			waited, s.Topic, inputs, s.Error),
		Do: fmt.Sprintf("make topic %q writable (see `quire cluster status`), and the transactions finish automatically; "+
			"deleting that topic also ends the wait, but destroys its records and their writes to it", s.Topic),
	}
}

// QueueState is the description of a queue.
type QueueState struct {
	*quirev1.DescribeQueueResponse
	// ListsConsumers is set if the cluster's feature level is high enough to report a queue's consumers.
	// Otherwise the list is empty even if there are consumers.
	ListsConsumers bool
}

// Queue diagnoses the consumers of a queue.
func Queue(ctx context.Context, topic, queue string, src Source, describe func() (QueueState, error)) (Result, error) {
	return diagnose(ctx, topic, src, func(h *Health) (Result, error) {
		q, err := describe()
		if err != nil {
			return Result{}, err
		}
		reader := readerName{"queue", topic, queue}
		r := withRetryReason(ctx, src, reader, q, unlessLimited(reader, q, queueResult(reader, q)))
		if q.InFlight+q.Delayed == 0 { // otherwise the oldest pending record may not be the next one
			r = unlessBucketFails(ctx, src, h, r, func(p Prober) Read { return p.AtTime(time.UnixMicro(q.OldestUs)) })
		}
		hung := hungFinding(reader, q.LongestLease)
		if q.InFlight > 0 {
			waiting := recordsAre(q.InFlight) + " claimed, and a worker whose writes are rejected keeps its jobs and waits"
			obstacle := obstacleFinding(q.QuotaError, h, waiting)
			if r = behindObstacle(r, obstacle); obstacle != nil && obstacle.Cause == StorageQuota {
				hung = nil // unlike one full node, a quota is certain to reject writes, and so explains the long lease
			}
		}
		missed := missedFinding(ctx, src, reader, q.Missed, "then "+reader.command("clear-missed")+" resets the count and ends this problem")
		unreadable := unreadableFinding(q, h)
		if r.Cause == BucketUnavailable && q.Holds.GetInBucket() {
			unreadable = nil // it has the same cause and remedy
		}
		r = withFindings(r, missed, unreadable, retentionFinding(reader, q.Retention), hung, suspectFinding(reader, q), conflictFinding(q),
			rewoundFinding(q))
		r = behindTxns(ctx, src, r, txnReader{starved: queueStarved(q.Counts)})
		return withDeadLetters(reader, q, r), nil
	})
}

// withDeadLetters adds the queue's dead letters to r, since the job that the user misses may be one of them.
func withDeadLetters(reader readerName, q QueueState, r Result) Result {
	if q.Dead > 0 && r.Cause != AtEnd { // AtEnd reports them itself
		r.What += "; the queue also has " + plural(q.Dead, "dead letter")
		r.Do += "; " + reader.command("dead list") + " lists the dead letters"
	}
	return r
}

// queueResult returns the first cause that explains why the queue delivers nothing.
func queueResult(reader readerName, q QueueState) (r Result) {
	due := q.Depth - min(q.InFlight+q.Delayed, q.Depth)
	switch {
	case q.Stuck != nil:
		return stuckResult("jobs", q.Stuck)
	case q.Paused:
		r.Cause, r.What = Paused, fmt.Sprintf("the queue is paused, with %s", plural(q.Depth, "pending record"))
		r.Do = "resume it with " + reader.command("resume")
	case q.Holds.GetClaimError() != "":
		return claimsFailingResult(q)
	case q.OverQuota > 0:
		r.Cause = StorageQuota
		r.What = fmt.Sprintf("%d of %d pending records stay in the queue, because there is no space for their dead letters "+
			"or scheduled copies: %s", q.OverQuota, q.Depth, q.QuotaError)
		r.Do = "raise the quota that `quire tenant list` shows, or see `quire cluster status` for a full disk or key memory; " +
			"the records then move automatically"
	case q.Depth == 0 && q.Dead > 0:
		r.Cause, r.Severity, r.What = AtEnd, Info, fmt.Sprintf("no records are pending, and %d are dead letters", q.Dead)
		if q.Dead == 1 {
			r.What = "no records are pending, and 1 is a dead letter"
		}
		r.Do = "see " + reader.command("dead list") + "; fix the cause, and redrive them to deliver them again"
	case q.Depth == 0:
		r.Cause, r.What, r.Do = AtEnd, "no records are pending", waitForRecords
	case q.InFlight == q.Depth:
		r.Cause, r.What = Held, fmt.Sprintf("all %d pending records are claimed by consumers", q.Depth)
		if q.Depth == 1 {
			r.What = "the only pending record is claimed by a consumer"
		}
		r.Do = "wait: unacknowledged records are redelivered when their leases expire"
		if q.LongestLease != nil {
			r.Do = "wait for the workers, which extend their leases while their handlers run; if a handler can hang, " + setJobTimeout
		}
	case due == 0 || q.Counts.GetReady() == 0 && q.Counts.GetRetrying() > 0:
		r = delayedResult(reader, q)
	case q.ListsConsumers && len(q.Consumers) == 0 && q.InFlight == 0:
		r.Cause, r.What = NoWorkers, fmt.Sprintf("%s waiting, and no worker has asked for any recently", readyRecordsAre(q, due))
		r.Do = "start a worker, or check that the workers use this topic and queue; a running worker also stops asking when all " +
			"its handlers hang: restart it, and " + setJobTimeout + "; " + reader.command("describe") + " shows the backlog"
	case q.Full:
		r.Cause = TooManyOpen
		r.What = fmt.Sprintf("the queue has reached its limit of outstanding records: %s claimed by consumers", recordsAre(q.InFlight))
		r.Do = checkWorkers(reader) + "; with order=key, records waiting for an earlier record of their key also count"
	case q.GetSettings().GetValues()["order"] == "key" && q.InFlight > 0 && mayAllBeBlocked(q.Counts):
		r.Cause = Held
		r.What = recordsAre(q.InFlight) + " claimed, and with order=key a claimed record blocks later records with its key"
		r.Do = checkWorkers(reader) + "; records with other keys can still be claimed"
	default:
		r.Cause, r.What = NothingWrong, readyRecordsAre(q, due)+" ready to be claimed"
		r.Do = "check that the workers are running, and start them or add more"
	}
	return r
}

// mayAllBeBlocked reports whether key order can explain why no due record is claimed. An old broker reports no counts.
func mayAllBeBlocked(c *quirev1.QueueCounts) bool { return c == nil || c.Ready == 0 && c.Blocked > 0 }

// delayedResult returns the diagnosis of a queue whose unclaimed records all wait for a time, or for one that does.
func delayedResult(reader readerName, q QueueState) Result {
	r := Result{Cause: Delayed, Do: "wait for the delays to expire"}
	c := q.Counts
	if c.GetRetrying() == 0 {
		r.What = fmt.Sprintf("%s delayed and %s claimed by consumers", recordsAre(q.Delayed), recordsAre(q.InFlight))
		return r
	}
	r.What = fmt.Sprintf("no record is ready: %d waiting for a retry, %d delayed, %d blocked behind their key and %d claimed by consumers",
		c.Retrying, c.Delayed, c.Blocked, q.InFlight)
	r.Do += "; " + command("queue job list --state retrying", reader.topic, reader.name) +
		" lists the jobs with their IDs, and `quire queue job run` retries one now"
	return r
}

// readyRecordsAre is like recordsAre for the ready records. due also covers blocked ones, and stands in if the broker is too old
// to tell them apart.
func readyRecordsAre(q QueueState, due uint64) string {
	switch c := q.Counts; {
	case c.GetReady() == 0:
		return recordsAre(due)
	case c.Estimated:
		return "about " + recordsAre(c.Ready)
	default:
		return recordsAre(c.Ready)
	}
}

// checkWorkers returns the remedy for a queue that waits for claimed records.
func checkWorkers(reader readerName) string {
	return "check the workers that hold the claimed records, which " + reader.command("peek") + " lists"
}

// plural returns a count with its noun, such as "1 member" or "2 members".
func plural(n uint64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// recordsAre returns "1 record is" or "n records are".
func recordsAre(n uint64) string {
	if n == 1 {
		return "1 record is"
	}
	return fmt.Sprintf("%d records are", n)
}
