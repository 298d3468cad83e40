package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
)

func (a *app) topicSplitCommand() *cobra.Command {
	var key string
	cmd := &cobra.Command{
		Use:   "split NAME",
		Short: "Split a range of a topic in two",
		Long: "Split a range of a topic in two. By default the largest range is split at the point that\n" +
			"halves its recent writes. With --at-key, the key's range is split at that key.\n\n" +
			"Producers and consumers keep running; cursors and per-key order are preserved.",
		Example: "  quire topic split orders\n  quire topic split orders --at-key customer-4711",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&key, "at-key", "", "split the range that contains this key, at the key's position")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var at []byte
		if cmd.Flags().Changed("at-key") {
			at = []byte(key)
		}
		return a.run(func(ctx context.Context, args []string) error {
			return a.reshape(ctx, "split", args[0], func(ctx context.Context, c *client.Client) error {
				return c.Admin().SplitTopic(ctx, args[0], at)
			})
		})(cmd, args)
	}
	return cmd
}

func (a *app) topicMergeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "merge NAME",
		Short: "Merge the two smallest adjacent ranges of a topic",
		Long: "Merge the two smallest adjacent ranges of a topic.\n\n" +
			"Producers and consumers keep running; cursors and per-key order are preserved.",
		Example: "  quire topic merge orders",
		Args:    cobra.ExactArgs(1),
		RunE: a.run(func(ctx context.Context, args []string) error {
			return a.reshape(ctx, "merged", args[0], func(ctx context.Context, c *client.Client) error {
				return c.Admin().MergeTopic(ctx, args[0])
			})
		}),
	}
}

func (a *app) topicReassignCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "reassign NAME",
		Aliases: []string{"restripe"}, // the command's former name
		Short:   "Reassign the replicas for a topic's new segments",
		Long: "Start a new segment in each active range of a topic, on a newly chosen set of nodes.\n" +
			"Existing segments are not moved.\n\n" +
			"Producers and consumers keep running; cursors and per-key order are preserved.",
		Example: "  quire topic reassign orders",
		Args:    cobra.ExactArgs(1),
		RunE: a.run(func(ctx context.Context, args []string) error {
			return a.reshape(ctx, "reassigned", args[0], func(ctx context.Context, c *client.Client) error {
				return c.Admin().ReassignTopic(ctx, args[0])
			})
		}),
	}
}

func (a *app) topicCompactCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "compact NAME",
		Short: "Compact a cache or a counter now",
		Long: "Compact a cache or a counter now, to reclaim the space of overwritten values. Brokers\n" +
			"compact automatically when a log has more dead bytes than live bytes.\n\n" +
			"Changes that the settings compact-after and retention-hold-bytes keep for readers stay.\n" +
			"To reclaim them too, lower those settings first.\n\n" +
			"The command returns once compaction has started; `quire topic describe` shows the\n" +
			"progress. Producers and consumers keep running.",
		Example: "  quire topic compact sessions",
		Args:    cobra.ExactArgs(1),
		RunE: a.run(func(ctx context.Context, args []string) error {
			return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
				d, out, err := describeTopic(ctx, c, args[0])
				if err == nil {
					err = c.Admin().CompactTopic(ctx, args[0])
				}
				if err != nil {
					return err
				}
				if a.json {
					return a.printJSON(map[string]any{"compacting": args[0], "key_usage": out.Keys})
				}
				text := "compacting " + args[0]
				if out.Keys != nil {
					text += fmt.Sprintf(": %s of %s are dead", a.sizeCell(out.Keys.Dead), a.size(out.Bytes))
				}
				for _, name := range []string{"compact-after", "retention-hold-bytes"} {
					if value := d.Settings[name]; value != "" && value != "0" {
						text += fmt.Sprintf("\nthe changes that %s=%s keeps for readers stay; lower that setting to reclaim them too", name, value)
					}
				}
				_, err = fmt.Fprintln(a.stdout, text)
				return err
			})
		}),
	}
}

// reshape runs a split, merge or reassignment and prints the resulting number of active ranges.
func (a *app) reshape(
	ctx context.Context, done, name string, request func(context.Context, *client.Client) error,
) error {
	return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
		if err := request(ctx, c); err != nil {
			return err
		}
		_, d, err := describeTopic(ctx, c, name)
		if err != nil {
			return err
		}
		n := activeRanges(d)
		if a.json {
			return a.printJSON(map[string]any{done: name, "ranges": n})
		}
		_, err = fmt.Fprintf(a.stdout, "%s %s: %s\n", done, name, a.either("it now has "+plural(n, "active range"), fmt.Sprint(n, " ranges take records")))
		return err
	})
}

// activeRanges counts the ranges that accept writes, which are those without children.
func activeRanges(d view.TopicDescription) int {
	n := 0
	for i := range d.Ranges {
		if len(d.Ranges[i].Children) == 0 {
			n++
		}
	}
	return n
}

// mapWidth is the width of the keyspace diagram in characters.
const mapWidth = 64

// drawRanges draws a diagram with one row per range, oldest first, showing the part of the keyspace that it
// covers. Active ranges are drawn with "=", others with "-".
func drawRanges(ranges []client.RangeInfo) string {
	var b strings.Builder
	for i := range ranges {
		r := &ranges[i]
		from, to := column(r.First), column(r.Last)
		fill := "="
		if len(r.Children) > 0 {
			fill = "-"
		}
		line := strings.Repeat(" ", from) + strings.Repeat(fill, to-from+1) + strings.Repeat(" ", mapWidth-to-1)
		fmt.Fprintf(&b, "%8s |%s|%s\n", "r"+number(r.ID), line, formatLoad(r))
	}
	return b.String()
}

// formatLoad describes an active range's write rate, whether it was split automatically, and its hot key.
func formatLoad(r *client.RangeInfo) string {
	if len(r.Children) > 0 {
		return ""
	}
	var notes []string
	if r.Rate > 0 {
		notes = append(notes, formatRate(r))
	}
	if r.ByLoad {
		notes = append(notes, "split by load or size")
	}
	if r.HotKey != nil {
		notes = append(notes, formatHotKey(r))
	}
	if len(notes) == 0 {
		return ""
	}
	return " " + strings.Join(notes, ", ")
}

// formatRate formats the write rate of a range.
func formatRate(r *client.RangeInfo) string {
	return fmt.Sprintf("%.1f MiB/s", float64(r.Rate)/(1<<20))
}

// formatHotKey describes the key that receives most of a range's writes.
func formatHotKey(r *client.RangeInfo) string {
	return fmt.Sprintf("%d%% of it to the hot key %q, which a split cannot spread", r.HotPercent, r.HotKey)
}

// column maps a keyspace position to a column of the diagram.
func column(p uint64) int { return int(p / (1 << 63 / mapWidth * 2)) }
