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
	info, err := c.Group(topic, group).Describe(ctx)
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
		r.Cause, r.What = causeNoMembers, fmt.Sprintf("the group has no members and a lag of %d records", info.Lag.Records)
		r.Do = "start a member with `quire consume " + topic + " --group " + group + " --follow`"
	case info.Lag.Records == 0:
		r.Cause, r.What = causeAtEnd, "the group has read all records"
		r.Do = "wait for new records, or check the topic's producers"
	case idle > 0:
		r.Cause = causeIdle
		r.What = fmt.Sprintf("%d of %d members have nothing to read yet", idle, len(info.Members))
		r.Do = "wait for the other members to finish their current records; while any node runs the first release, " +
			"each range has only one consumer"
	default:
		r.Cause = causeNothing
		r.What = fmt.Sprintf("%d records are ready to be read by %d members", info.Lag.Records, len(info.Members))
		r.Do = "run `quire group describe " + topic + " " + group + "` to find the lagging member, and check it"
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
	case info.OverQuota > 0:
		r.Cause = causeQuota
		r.What = fmt.Sprintf("%d of %d pending records stay in the queue, because there is no space for their dead letters "+
			"or scheduled copies: %s", info.OverQuota, info.Depth, info.QuotaError)
		r.Do = "free storage or raise the quota, see `quire tenant list`; the records then move automatically"
	case info.Depth == 0 && info.Dead > 0:
		r.Cause, r.What = causeAtEnd, fmt.Sprintf("no records are pending, and %d are dead letters", info.Dead)
		r.Do = "see `quire queue dead list " + topic + " " + queue + "`; redrive them to deliver them again"
	case info.Depth == 0:
		r.Cause, r.What = causeAtEnd, "no records are pending"
		r.Do = "wait for new records, or check the topic's producers"
	case info.InFlight == info.Depth:
		r.Cause, r.What = causeHeld, fmt.Sprintf("all %d pending records are claimed by consumers", info.Depth)
		r.Do = "wait: unacknowledged records are redelivered when their leases expire"
	case info.InFlight+info.Delayed == info.Depth:
		r.Cause, r.What = causeDelayed, fmt.Sprintf("%d records are delayed and %d are claimed by consumers", info.Delayed, info.InFlight)
		r.Do = "wait for the delays to expire"
	case info.Full:
		r.Cause, r.What = causeFull, fmt.Sprintf("the queue has reached its limit of outstanding records: %d are "+
			"claimed by consumers", info.InFlight)
		r.Do = "ack or reject claimed records; with order=key, records waiting for an earlier record of their key also count"
	case info.Settings["order"] == "key" && info.InFlight > 0:
		r.Cause = causeHeld
		r.What = fmt.Sprintf("%d records are claimed, and with order=key they block later records with the same keys", info.InFlight)
		r.Do = "ack or reject the claimed records; records with other keys can still be claimed"
	default:
		r.Cause = causeNothing
		r.What = fmt.Sprintf("%d records are ready to be claimed", info.Depth-info.InFlight-info.Delayed)
		r.Do = "claim them, or check the consumers"
	}
	return r, nil
}

// diagnoseRejection reports whether err is itself the cause, and if so fills in r.
func diagnoseRejection(r *reason, err error) bool {
	var coded *status.Error
	if !errors.As(err, &coded) || !isCause(coded.Code) && coded.Code != status.WrongTopicType && coded.Code != status.ReaderNotFound {
		return false
	}
	r.Cause, r.Code, r.What, r.Do = causeRefused, coded.Code, coded.Message, status.Lookup(coded.Code).Remedy()
	return true
}
