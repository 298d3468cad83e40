package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// whyGroup returns the first cause that explains why members of a group receive no records.
func whyGroup(ctx context.Context, c *client.Client, topic, group string) (reason, error) {
	r := reason{Topic: topic}
	if is, err := diagnoseBlocked(ctx, c, &r); is || err != nil {
		return r, err
	}
	info, err := c.DescribeGroup(ctx, topic, group)
	if diagnoseRejection(&r, err) {
		return r, nil
	}
	idle := 0
	for _, m := range info.Members {
		if m.Parts == 0 {
			idle++
		}
	}
	switch {
	case err != nil:
		return r, err
	case len(info.Members) == 0:
		r.Cause, r.What = causeNoMembers, fmt.Sprintf("the group has no members, and %d records to read", info.Lag.Records)
		r.Do = "start some with `quire consume " + topic + " --group " + group + " --follow`"
	case info.Lag.Records == 0:
		r.Cause, r.What = causeAtEnd, "the group has read all that is there"
		r.Do = "wait for more: look at whoever writes to the topic"
	case idle > 0:
		r.Cause = causeIdle
		r.What = fmt.Sprintf("%d of %d members have nothing to read yet", idle, len(info.Members))
		r.Do = "wait until the others are done with the records that they have in hand; while a cluster has nodes of the first release, each range has one reader"
	default:
		r.Cause = causeNothing
		r.What = fmt.Sprintf("%d records wait to be read by %d members", info.Lag.Records, len(info.Members))
		r.Do = "see `quire group describe " + topic + " " + group + "` for who is behind, and look at that member"
	}
	return r, nil
}

// whyQueue returns the first cause that explains why consumers of a queue receive no records.
func whyQueue(ctx context.Context, c *client.Client, topic, queue string) (reason, error) {
	r := reason{Topic: topic}
	if is, err := diagnoseBlocked(ctx, c, &r); is || err != nil {
		return r, err
	}
	info, err := c.Queue(topic, queue).Describe(ctx)
	if diagnoseRejection(&r, err) {
		return r, nil
	}
	switch {
	case err != nil:
		return r, err
	case info.Depth == 0 && info.Dead > 0:
		r.Cause, r.What = causeAtEnd, fmt.Sprintf("all records are settled, %d of them as dead letters", info.Dead)
		r.Do = "see `quire queue dead list " + topic + " " + queue + "`; those that are redriven are handed out again"
	case info.Depth == 0:
		r.Cause, r.What = causeAtEnd, "all records are settled"
		r.Do = "wait for more: look at whoever writes to the topic"
	case info.InFlight == info.Depth:
		r.Cause, r.What = causeHeld, fmt.Sprintf("consumers have all %d records that are not settled", info.Depth)
		r.Do = "wait: what they do not settle is handed out again when its lease is over"
	case info.InFlight+info.Delayed == info.Depth:
		r.Cause, r.What = causeDelayed, fmt.Sprintf("%d records are not to be handed out yet, and consumers have %d", info.Delayed, info.InFlight)
		r.Do = "wait for their time"
	case info.Full:
		r.Cause, r.What = causeFull, fmt.Sprintf("too many records are open: consumers have %d", info.InFlight)
		r.Do = "settle what was claimed; a queue of order=key also counts what waits for an earlier record of its key"
	case info.Settings["order"] == "key" && info.InFlight > 0:
		r.Cause = causeHeld
		r.What = fmt.Sprintf("consumers have %d records, and in a queue of order=key others of the same keys wait for them", info.InFlight)
		r.Do = "settle those; the keys of which consumers have none can be claimed"
	default:
		r.Cause = causeNothing
		r.What = fmt.Sprintf("%d records wait to be claimed", info.Depth-info.InFlight-info.Delayed)
		r.Do = "claim them, or look at the consumers"
	}
	return r, nil
}

// diagnoseRejection reports whether err is itself the cause, and if so fills in r.
func diagnoseRejection(r *reason, err error) bool {
	var coded *status.Error
	if !errors.As(err, &coded) || !isCause(coded.Code) && coded.Code != status.WrongTopicType && coded.Code != status.ReaderNotFound {
		return false
	}
	r.Cause, r.Code, r.What, r.Do = causeRefused, coded.Code, coded.Message, status.Lookup(coded.Code).Do
	return true
}
