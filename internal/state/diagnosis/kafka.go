package diagnosis

import (
	"context"
	"fmt"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// These causes apply only to Kafka groups.
const (
	Rebalancing = "rebalancing"
	NoOffsets   = "no_offsets"
)

// KafkaGroup diagnoses the members of a Kafka group that read a topic.
func KafkaGroup(
	ctx context.Context, topic, group string, src Source, describe func() (*quirev1.DescribeGroupResponse, error),
) (Result, error) {
	r, err := diagnose(ctx, topic, src, func(h *Health) (Result, error) {
		g, err := describe()
		if err != nil {
			return Result{}, err
		}
		reader := readerName{"Kafka group", topic, group}
		r := unlessBucketFails(ctx, src, h, kafkaGroupResult(topic, g), func(p Prober) Read { return p.AtCursor(g.Cursor) })
		missed := missedFinding(ctx, src, reader, g.Missed, "the consumers continue where their auto.offset.reset says, and their next commit ends this problem")
		r = withFindings(r, missed, retentionFinding(reader, g.Retention))
		return behindTxns(ctx, src, r, txnReader{groupStarved(ctx, src, g), group, g.Partitions}), nil
	})
	if r.Code == status.ReaderNotFound {
		r.Do = "check the name with " + command("readers", topic) + "; a Kafka group is listed while it subscribes to the topic or has offsets in it"
	}
	return r, err
}

func kafkaGroupResult(topic string, g *quirev1.DescribeGroupResponse) (r Result) {
	lag, idle := g.GetLag().GetRecords(), 0
	for _, m := range g.Members {
		if m.Parts == 0 {
			idle++
		}
	}
	switch {
	case len(g.Members) == 0:
		r.Cause, r.What = NoMembers, fmt.Sprintf("no member of the Kafka group subscribes to the topic, and its lag is %s", plural(lag, "record"))
		r.Do = "start the application that reads this group, or check its topics and group.id; a consumer that assigns its own partitions " +
			"is not a member, so watch whether the lag in " + command("readers", topic) + " falls"
		if lag == 0 {
			r.Severity = Info
		}
	case g.KafkaState != "Stable":
		r.Cause, r.Severity = Rebalancing, Warning
		r.What = fmt.Sprintf("the Kafka group is in the state %s, and waits for its members to join or for their leader's assignments", g.KafkaState)
		if g.KafkaState == "Reconciling" {
			r.What = "the Kafka group is in the state Reconciling, and waits for members to give up or take over partitions"
		}
		r.Do = "a rebalance normally takes seconds; if it lasts, look for a member that does not poll, which is removed after its " +
			"max.poll.interval.ms, or for one that keeps restarting"
	case g.UncommittedParts > 0 && lag == 0:
		r.Cause, r.Severity = NoOffsets, Info
		r.What = fmt.Sprintf("the Kafka group has no offset in %s, and has read all records of any others", plural(uint64(g.UncommittedParts), "partition"))
		r.Do = "without an offset, most clients skip the existing records: set auto.offset.reset=earliest to read them"
	case lag == 0:
		r.Cause, r.What, r.Do = AtEnd, "the Kafka group has read all records", waitForRecords
	case idle > 0:
		r.Cause, r.What = TooManyMembers, fmt.Sprintf("%d of %d members have no partition of the topic", idle, len(g.Members))
		r.Do = "each partition has only one consumer in a Kafka group: run fewer, or read the topic as a queue, which can have more workers than partitions"
	default:
		r.Cause, r.What = NothingWrong, fmt.Sprintf("%s ready to be read by %s", recordsAre(lag), plural(uint64(len(g.Members)), "member"))
		r.Do = "check that the consumers poll and commit; the group's page in the console shows the lag of each"
	}
	if g.UncommittedParts > 0 && (r.Cause == NoMembers || r.Cause == NothingWrong) { // these quote the lag
		r.What += fmt.Sprintf("; the lag leaves out %s without a committed offset", plural(uint64(g.UncommittedParts), "partition"))
	}
	return r
}
