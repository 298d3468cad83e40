package cli

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/record"
)

// maxLast limits consume --last, which holds the records in memory.
const maxLast = 100_000

// storedReader is a recordReader for records that were fetched beforehand, optionally followed by a subscription.
type storedReader struct {
	// items holds the records and gaps, oldest first, and end is the cursor after them.
	items []client.PageItem
	end   string
	// yielded is the number of items that All has yielded.
	yielded int
	then    recordReader
	// following is set once All has moved on to the subscription.
	following bool
}

func (r *storedReader) All() iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		for _, item := range r.items {
			var err error
			if r.yielded++; item.Gap != nil {
				err = &client.GapError{Gap: *item.Gap}
			}
			if !yield(item.Record, err) {
				return
			}
		}
		if r.following = r.then != nil; r.following {
			r.then.All()(yield)
		}
	}
}

func (r *storedReader) Cursor() string {
	switch {
	case r.following:
		return r.then.Cursor()
	case r.yielded < len(r.items):
		return r.items[r.yielded].Cursor
	}
	return r.end
}

func (r *storedReader) Version() string {
	if r.following {
		return r.then.Version()
	}
	return r.items[r.yielded-1].Version
}

func (r *storedReader) RecordID() string {
	if r.following {
		return r.then.RecordID()
	}
	return r.items[r.yielded-1].ID
}

// kafkaPosition returns the partition and offset of the current record, or nil. A subscription does not report them.
func (r *storedReader) kafkaPosition() *client.KafkaPosition {
	if r.following {
		return nil
	}
	return r.items[r.yielded-1].Kafka
}

// readLast fetches the newest f.last records between --from and --to, and with --follow subscribes after them.
func readLast(ctx context.Context, c *client.Client, topic string, f consumeFlags) (recordReader, error) {
	opts := []client.BackwardOption{client.BackwardTo(f.from)}
	for _, filter := range f.filters {
		opts = append(opts, filter)
	}
	if f.search != nil {
		opts = append(opts, f.search.option())
	}
	r, before := &storedReader{}, client.FromEnd()
	if f.to != nil {
		before = *f.to
	}
	for left, atStart := f.last, false; left > 0 && !atStart; {
		page, err := c.FetchBackward(ctx, topic, before, min(left, client.MaxFetchRecords), opts...)
		if err != nil {
			return nil, err
		}
		if r.end == "" {
			r.end = page.End
		}
		for _, item := range page.Items {
			if r.items = append(r.items, item); item.Gap == nil {
				left--
			}
		}
		before, atStart = client.FromCursor(page.Cursor), page.AtStart
		if f.search != nil && !f.search.advance(&page) {
			break
		}
	}
	slices.Reverse(r.items)
	var err error
	if f.follow {
		f.from, f.last = client.FromCursor(r.end), 0
		r.then, err = openReader(ctx, c, topic, f)
	}
	return r, err
}

// readByID fetches the record that --id names.
func readByID(ctx context.Context, c *client.Client, topic, id string) (recordReader, error) {
	rec, err := c.Record(ctx, topic, id)
	return &storedReader{items: []client.PageItem{{StoredRecord: rec}}}, err
}

// parseHeaderFilters parses the values of consume --header.
func parseHeaderFilters(args []string) (filters []client.FilterOption, err error) {
	for _, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		if !ok {
			return nil, usage("--header must be NAME=VALUE, got %q", arg)
		}
		filters = append(filters, client.FilterHeader(name, []byte(value)))
	}
	return filters, nil
}

func (a *app) topicHistogramCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "histogram NAME",
		Short:   "Count the records of a topic over time",
		Long:    "Count the records of a topic in equal intervals of append time, without reading them.",
		Example: "  quire topic histogram orders --from 24h --steps 24",
		Args:    cobra.ExactArgs(1),
	}
	fromText := cmd.Flags().String("from", "start", "start, a time, a date or an age (90m, 7d)")
	toText := cmd.Flags().String("to", "end", "end, a time, a date or an age")
	steps := cmd.Flags().Int("steps", 20, "number of intervals, at most 200")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		from, err := a.parsePosition(*fromText)
		to, toErr := a.parsePosition(*toText)
		if err != nil || toErr != nil {
			return cmp.Or(err, toErr)
		}
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			h, err := c.Histogram(ctx, args[0], from, to, *steps)
			if err != nil {
				return err
			}
			return a.printHistogram(h)
		})
	})
	return cmd
}

func (a *app) printHistogram(h client.Histogram) error {
	if a.json {
		return a.printJSON(jsonl.Histogram{From: jsonTime(h.From), To: jsonTime(h.To), Step: h.Step.Microseconds(), Counts: h.Counts})
	}
	const barWidth = 40
	var rows [][]string
	at, most := h.From, max(slices.Max(h.Counts), 1)
	for _, n := range h.Counts {
		rows = append(rows, []string{jsonTime(at), number(n), strings.Repeat("#", int((n*barWidth+most-1)/most))})
		at = at.Add(h.Step)
	}
	return a.table("FROM RECORDS ", rows)
}
