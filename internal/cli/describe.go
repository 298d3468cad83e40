package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/topicfile"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/diagnosis"
)

// topicJSON renders a topic that the client has assembled, possibly from several messages of a listing.
func topicJSON(t client.Topic) view.Topic {
	return view.Topic{Name: t.Name, Type: t.Type, ID: t.ID, Created: jsonTime(t.Created), Settings: view.Settings(t.Settings)}
}

// describeTopic returns the description of a topic, both as the client returns it and as its view.
func describeTopic(ctx context.Context, c *client.Client, name string) (client.TopicDescription, view.TopicDescription, error) {
	ctx, response := wire.Capture[*quirev1.DescribeTopicResponse](ctx)
	d, err := c.Admin().DescribeTopic(ctx, name)
	if err != nil {
		return d, view.TopicDescription{}, err
	}
	return d, view.TopicDescriptionOf(response.Last()), nil
}

func (a *app) topicDescribeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "describe NAME",
		Short: "Show the settings, ranges and segments of a topic",
		Long: "Show the settings, ranges and segments of a topic.\n\n" +
			"Rows r1, r2, … are ranges, and the indented rows s1, s2, … are their segments. POSITIONS\n" +
			"is the part of the keyspace that a range covers. START and END are offsets. NODES shows\n" +
			"the leader of a range, and the replicas of a segment. A segment of a tiered topic is\n" +
			"uploaded once the bucket has a verified copy, and released once the nodes have none.\n\n" +
			"A topic with the setting partitions also lists the range of each partition. START and END\n" +
			"count the broker's internal records too, so they are higher than Kafka's offsets.\n\n" +
			"A pipe, a file and --json also get each EPOCH, which identifies a leadership term. It\n" +
			"increases when a range gets a new leader, but starts at an arbitrary, large number.",
		Example: "  quire topic describe orders",
		Args:    cobra.ExactArgs(1),
		RunE: a.run(func(ctx context.Context, args []string) error {
			return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
				d, out, err := describeTopic(ctx, c, args[0])
				if err != nil {
					return err
				}
				if out.Tiering != nil {
					out.Tiering.BucketError = bucketError(ctx, c, d.Name)
				}
				if a.json {
					return a.printJSON(out)
				}
				return a.printDescription(out, &d)
			})
		}),
	}
}

// bucketErrorTimeout limits the request for the cluster's status, which only adds a line to a topic's description.
const bucketErrorTimeout = 5 * time.Second

// bucketError returns the cause of a bucket problem that affects the topic. It returns "" if there is none, or if the
// cluster's status is not available, for example because the user lacks the role monitor.
func bucketError(ctx context.Context, c *client.Client, topic string) string {
	ctx, cancel := context.WithTimeout(ctx, bucketErrorTimeout)
	defer cancel()
	if login, err := c.Admin().Whoami(ctx); err != nil || login.Lacks("monitor", "") {
		return ""
	}
	s, err := c.Admin().ClusterStatus(ctx)
	if err != nil {
		return ""
	}
	var h diagnosis.Health
	for _, p := range s.Problems {
		h.NoteProblem(p.Kind, p.Cause, p.Remedy, p.Topic == topic)
	}
	return h.BucketCause
}

// printDescription prints a heading, the settings, and a line for each range
// and each of its segments.
func (a *app) printDescription(d view.TopicDescription, from *client.TopicDescription) error {
	// Omit the record count for compacted topics. It is misleading, because it excludes records rewritten by
	// compaction.
	records := func(n uint64) string {
		if d.Type != "log" {
			return ""
		}
		return plural(n, "record")
	}
	heading := []string{fmt.Sprintf("%s (%s)", d.Name, d.Type), records(d.Records), a.size(d.Bytes), "created " + a.moment(from.Created), "id " + d.ID}
	heading = slices.DeleteFunc(heading, func(s string) bool { return s == "" })
	fmt.Fprintln(a.stdout, strings.Join(heading, ", "))
	if d.Keys != nil {
		fmt.Fprintf(a.stdout, "%s live, %s dead, %s of them reclaimable by compaction\n",
			a.size(d.Keys.Live), a.sizeCell(d.Keys.Dead), a.sizeCell(d.Keys.Reclaimable))
	}
	if t := d.Tiering; t != nil {
		fmt.Fprintf(a.stdout, "%s on the nodes, %s in the bucket, %s waiting for upload\n",
			a.size(t.LocalBytes), a.sizeCell(t.BucketBytes), a.sizeCell(t.BacklogBytes))
		if t.BucketError != "" {
			fmt.Fprintf(a.stdout, "the bucket is failing: %s; see `quire cluster status`\n", t.BucketError)
		}
	}
	fmt.Fprintln(a.stdout)
	if err := a.printTopicSettings(from.Settings); err != nil {
		return err
	}
	fmt.Fprintln(a.stdout)
	if last := &from.Ranges[len(from.Ranges)-1]; cmp.Or(from.Settings["partitions"], "0") != "0" {
		if err := a.printPartitions(d.Ranges); err != nil {
			return err
		}
	} else if len(d.Ranges) > 1 || last.Rate > 0 {
		fmt.Fprintf(a.stdout, "keyspace, oldest ranges first (= marks active ranges):\n%s\n", drawRanges(from.Ranges))
	}
	var rows [][]string
	for _, r := range d.Ranges {
		leader := ""
		if r.Leader != "" {
			leader = "leader " + r.Leader
		}
		rows = append(rows, []string{
			"r" + number(r.ID), r.First + "-" + r.Last, number(r.Epoch), number(r.Start), number(r.End),
			a.sizeCell(r.Bytes), records(r.Records), leader,
		})
		for _, s := range r.Segments {
			state := "open"
			switch {
			case s.Released:
				state = "released"
			case s.InBucket:
				state = "uploaded"
			case s.Sealed:
				state = "sealed"
			}
			rows = append(rows, []string{
				"  s" + number(s.ID), "", number(s.Epoch), number(s.Start), number(s.End), a.sizeCell(s.Bytes), state, strings.Join(s.Nodes, ","),
			})
		}
	}
	if !a.terminal {
		return a.table("RANGE POSITIONS EPOCH START END BYTES STATE NODES", rows)
	}
	const epochColumn = 2 // an epoch looks like a count of failovers, but starts at an arbitrary number
	for i := range rows {
		rows[i] = slices.Delete(rows[i], epochColumn, epochColumn+1)
	}
	return a.table("RANGE POSITIONS START END SIZE STATE NODES", rows)
}

// printPartitions lists the active ranges of a partitioned topic by the numbers that Kafka clients use.
func (a *app) printPartitions(ranges []view.Range) error {
	active := slices.DeleteFunc(slices.Clone(ranges), func(r view.Range) bool { return len(r.Children) > 0 })
	slices.SortFunc(active, func(x, y view.Range) int {
		if x.Partition == nil || y.Partition == nil { // an older broker has them in key order
			return strings.Compare(x.First, y.First)
		}
		return cmp.Compare(*x.Partition, *y.Partition)
	})
	earlier := map[int]uint64{}
	for _, r := range ranges {
		if r.Partition != nil && len(r.Children) > 0 {
			earlier[int(*r.Partition)] += r.Records
		}
	}
	var rows [][]string
	for i, r := range active {
		rows = append(rows, []string{strconv.Itoa(i), "r" + number(r.ID), number(earlier[i] + r.Records), r.Leader})
	}
	defer fmt.Fprintln(a.stdout)
	return a.table("PARTITION RANGE RECORDS LEADER", rows)
}

// printTopicSettings prints the settings by name. On a terminal, sizes have units.
func (a *app) printTopicSettings(values map[string]string) error {
	if parsed, err := catalog.ParseSettings(values); err == nil && a.terminal {
		values = topicfile.SettingValues(parsed)
	}
	var rows [][]string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		rows = append(rows, []string{name, values[name]})
	}
	return a.table("SETTING VALUE", rows)
}

func number(n uint64) string { return strconv.FormatUint(n, 10) }
