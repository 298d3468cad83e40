package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// cause identifies why a reader receives no records. The values are stable.
type cause string

const (
	causeEmpty    cause = "empty"
	causeAtEnd    cause = "at_end"
	causeFiltered cause = "filtered_out"
	causeGap      cause = "behind_a_gap"
	causeBlocked  cause = "blocked"
	causeNothing  cause = "nothing_wrong"
	causeNoSpace  cause = "disk_full"
	causeRefused  cause = "refused"
	// The remaining causes apply to groups and queues.
	causeNoMembers cause = "no_members"
	causeIdle      cause = "too_many_members"
	causeHeld      cause = "held_by_consumers"
	causeDelayed   cause = "delayed"
	causeFull      cause = "too_many_open"
	causeQuota     cause = "storage_quota"
)

// reason is the result of `quire why`: a cause, an explanation and a remedy.
type reason struct {
	Topic string `json:"topic"`
	Cause cause  `json:"cause"`
	// Code is the error code if the cause is a rejected request.
	Code status.Code `json:"code,omitempty"`
	What string      `json:"what"`
	Do   string      `json:"do"`
	// Also describes hot keys that slow the topic down, if there are any.
	Also string `json:"also,omitempty"`
}

func (a *app) whyCommand() *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use:   "why TOPIC",
		Short: "Diagnose why a consumer receives no records",
		Long: "Diagnose why a consumer of a topic receives no records, and suggest a fix. Pass the\n" +
			"consumer's cursor and filter, or the name of its consumer group or queue.",
		Example: "  quire why orders --from end\n  quire why orders --group billing\n  quire why mails --queue sender\n  quire why orders --from CURSOR --key alice --json",
		GroupID: groupData,
		Args:    cobra.ExactArgs(1),
	}
	flags := cmd.Flags()
	flags.StringVar(&from, "from", "start", "position of the consumer: "+positionHelp)
	key := flags.String("key", "", "key that the consumer filters on")
	prefix := flags.String("key-prefix", "", "key prefix that the consumer filters on")
	group := flags.String("group", "", "consumer group to diagnose")
	queue := flags.String("queue", "", "queue to diagnose")
	cmd.MarkFlagsMutuallyExclusive("key", "key-prefix", "group", "queue")
	cmd.MarkFlagsMutuallyExclusive("from", "group", "queue")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if flags.Changed("group") && *group == "" || flags.Changed("queue") && *queue == "" {
			return usage("--group and --queue must not be empty")
		}
		var filter *client.FilterOption
		switch {
		case flags.Changed("key"):
			by := client.FilterKey([]byte(*key))
			filter = &by
		case flags.Changed("key-prefix"):
			by := client.FilterKeyPrefix([]byte(*prefix))
			filter = &by
		}
		return a.run(func(ctx context.Context, args []string) error {
			return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
				var r reason
				var err error
				switch {
				case *group != "":
					r, err = whyGroup(ctx, c, args[0], *group)
				case *queue != "":
					r, err = whyQueue(ctx, c, args[0], *queue)
				default:
					r, err = a.whyReader(ctx, c, args[0], from, filter)
				}
				if err != nil {
					return err
				}
				if r.Code == "" {
					r.Also = hotKeys(ctx, c, args[0])
				}
				if a.json {
					err = a.printJSON(r)
				} else {
					_, err = fmt.Fprintf(a.stdout, "%s: %s\ndo: %s\n", r.Cause, printable(r.What), printable(r.Do))
				}
				if err == nil && !a.json && r.Also != "" {
					_, err = fmt.Fprintf(a.stdout, "also: %s\n", printable(r.Also))
				}
				if err == nil && r.Code != "" {
					// Exit with an error, so that scripts can distinguish an unknown topic from a reader that
					// has caught up.
					err = &cliError{err: status.New(r.Code, "%s", r.What), printed: true}
				}
				return err
			})
		})(cmd, args)
	}
	return cmd
}

// hotKeys describes the keys that receive nearly all writes of their range. Such a key limits throughput,
// because only one worker at a time can process it.
func hotKeys(ctx context.Context, c *client.Client, topic string) string {
	d, err := c.Admin().DescribeTopic(ctx, topic)
	if err != nil {
		return "" // this information is optional
	}
	var hot []string
	for i := range d.Ranges {
		if r := &d.Ranges[i]; r.HotKey != nil && len(r.Children) == 0 {
			hot = append(hot, fmt.Sprintf("one range receives %s, %s", formatRate(r), formatHotKey(r)))
		}
	}
	return strings.Join(hot, "; ")
}

// whyReader parses the value of --from and calls why. An invalid value is itself reported as the cause.
func (a *app) whyReader(ctx context.Context, c *client.Client, topic, from string, filter *client.FilterOption) (reason, error) {
	place, err := a.parsePosition(from)
	if coded := (*status.Error)(nil); errors.As(err, &coded) {
		return reason{Topic: topic, Cause: causeRefused, Code: coded.Code, What: coded.Message, Do: "use " + positionHelp}, nil
	}
	return why(ctx, c, topic, place, filter)
}

// why diagnoses a plain reader and returns the first cause that applies. An error means that the diagnosis
// itself failed.
func why(ctx context.Context, c *client.Client, topic string, from client.From, filter *client.FilterOption) (reason, error) {
	r := reason{Topic: topic}
	// Check for blocked ranges first, because a fetch from one could hang until the timeout.
	if is, err := diagnoseBlocked(ctx, c, &r); is || err != nil {
		return r, err
	}
	next, err := c.Fetch(ctx, topic, from, client.FetchMaxRecords(1), client.FetchMaxBytes(1))
	var coded *status.Error
	switch {
	case errors.As(err, &coded) && isCause(coded.Code):
		r.Cause, r.Code, r.What, r.Do = causeRefused, coded.Code, coded.Message, status.Lookup(coded.Code).Remedy()
		return r, nil
	case err != nil:
		return r, err
	case next.Gap != nil:
		r.Cause = causeGap
		r.What = fmt.Sprintf("records are missing before the next one: %v", &client.GapError{Gap: *next.Gap})
		r.Do = "continue from the cursor after the gap; if consumers often lag this far, raise retention with " +
			"`quire topic set " + topic + " retention-age=…`"
		if next.Gap.Reason == "compaction" {
			r.Do = "continue from the cursor after the gap; the latest record of each key is still available"
		}
		return r, nil
	case len(next.Records) == 0:
		return diagnoseAtEnd(ctx, c, r)
	case filter == nil:
		r.Cause = causeNothing
		r.What = fmt.Sprintf("the next record was appended at %s and is ready to be read", jsonTime(next.Records[0].AppendTime))
		r.Do = "check the consumer: it is not fetching, its flow control window is full, or it is blocked"
		return r, nil
	}
	return diagnoseFilter(ctx, c, r, from, *filter)
}

// isCause reports whether an error code explains why a reader receives no records.
func isCause(code status.Code) bool {
	switch code {
	case status.TopicNotFound, status.CursorInvalid, status.CursorTopicGone, status.DataCorrupt:
		return true
	}
	return false
}

// visibleStatus returns the cluster status, or an empty status if the client lacks permission to see it.
func visibleStatus(ctx context.Context, c *client.Client) (client.ClusterStatus, error) {
	s, err := c.Admin().ClusterStatus(ctx)
	if status.CodeOf(err) == status.NotPermitted {
		return client.ClusterStatus{}, nil
	}
	return s, err
}

// diagnoseBlocked reports whether ranges of the topic have lost their quorum, and if so fills in r. Such ranges
// accept no writes, and their end offset is unknown.
func diagnoseBlocked(ctx context.Context, c *client.Client, r *reason) (bool, error) {
	s, err := visibleStatus(ctx, c)
	for _, h := range s.Unhealthy {
		if h.Topic == r.Topic && h.Blocked > 0 && len(fullDisks(&s)) == 0 {
			r.Cause = causeBlocked
			r.What = fmt.Sprintf("%d of the topic's %d ranges have too few live replicas and reject writes", h.Blocked, h.Ranges)
			r.Do = "start the nodes that `quire cluster status` reports as missing; clients then resume automatically"
			return true, nil
		}
	}
	return false, err
}

// diagnoseAtEnd explains an empty fetch: disks are full, the topic is empty, or the reader has caught up.
func diagnoseAtEnd(ctx context.Context, c *client.Client, r reason) (reason, error) {
	s, err := visibleStatus(ctx, c)
	if err != nil {
		return r, err
	}
	if full := fullDisks(&s); len(full) > 0 {
		r.Cause = causeNoSpace
		r.What = "all records were read, and writes may be rejected because these nodes have full disks" + prefixedList(": ", full)
		r.Do = "free disk space or lower retention; producers then resume automatically"
		return r, nil
	}
	d, err := c.Admin().DescribeTopic(ctx, r.Topic)
	if err != nil {
		return r, err
	}
	// Records rewritten by compaction are not included in the record count.
	copies := d.Keys != nil && d.Keys.Live > 0
	if d.Records() == 0 && !copies {
		r.Cause, r.What = causeEmpty, "the topic has no records"
		r.Do = "write records with `quire produce " + r.Topic + "`; any earlier records were removed by retention"
		return r, nil
	}
	r.Cause = causeAtEnd
	r.What = fmt.Sprintf("the consumer has read all %d records", d.Records())
	if copies {
		r.What = "the consumer has read all records"
	}
	r.Do = "wait for new records, or check the topic's producers"
	return r, nil
}

// diagnoseFilter checks whether any of the remaining records matches the filter.
func diagnoseFilter(
	ctx context.Context, c *client.Client, r reason, from client.From, filter client.FilterOption,
) (reason, error) {
	rest, err := c.Read(ctx, r.Topic, from, filter)
	if err != nil {
		return r, err
	}
	for rec, err := range rest.All() {
		if err != nil {
			return r, err
		}
		r.Cause = causeNothing
		r.What = fmt.Sprintf("a record that matches the filter was appended at %s and is ready to be read", jsonTime(rec.AppendTime))
		r.Do = "check the consumer: it is not fetching, its flow control window is full, or it is blocked"
		return r, nil
	}
	r.Cause = causeFiltered
	r.What = "there are unread records, but none matches the filter"
	r.Do = "check the key or prefix, or remove the filter to read the other records"
	return r, nil
}
