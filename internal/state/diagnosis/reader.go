package diagnosis

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/format/jsonl"
)

// Next is what a reader would receive next: a gap, a record, or nothing.
type Next struct {
	Gap *Gap
	// AppendTime is the time of the record, or zero if there is none.
	AppendTime time.Time
}

// Gap is a span of missing records. Records is their exact number if Known is set. Otherwise it is an upper
// bound, or 0 if none is known.
type Gap struct {
	Reason  string
	Records uint64
	Known   bool
}

// Read returns what follows a reader's position, without waiting for new records.
type Read func(ctx context.Context) (Next, error)

const checkConsumer = "check the consumer: it is not fetching, its flow control window is full, or it is blocked"

// Reader explains why a reader outside any group or queue receives no records. The next function reads without
// the reader's filter. nextMatch reads with it, and is nil if the reader has no filter.
func Reader(ctx context.Context, topic string, src Source, next, nextMatch Read) (Result, error) {
	return diagnose(ctx, topic, src, func(health *Health) (Result, error) {
		r, err := readerResult(ctx, topic, src, health, next, nextMatch)
		if err != nil {
			return r, err
		}
		return behindTxns(ctx, src, r, txnReader{starved: func(uint64) bool { return r.Cause != NothingWrong }}), nil
	})
}

func readerResult(ctx context.Context, topic string, src Source, health *Health, next, nextMatch Read) (Result, error) {
	found, failure, err := readUnlessBucketFails(ctx, src, health, next)
	record := "the next record"
	switch {
	case failure != nil:
		return *failure, nil
	case err != nil:
		return Result{}, err
	case found.Gap == nil && found.AppendTime.IsZero():
		return atEnd(ctx, src, health)
	case found.Gap == nil && nextMatch != nil:
		record = "a record that matches the filter"
		found, err = nextMatch(ctx)
	}
	switch {
	case err != nil:
		return Result{}, err
	case found.Gap != nil:
		return behindGap(topic, found.Gap), nil
	case found.AppendTime.IsZero():
		return Result{
			Cause: FilteredOut, What: "there are unread records, but none matches the filter",
			Do: "check the key or prefix, or remove the filter to read the other records",
		}, nil
	}
	what := fmt.Sprintf("%s was appended at %s and is ready to be read", record, jsonl.Time(found.AppendTime))
	return Result{Cause: NothingWrong, What: what, Do: checkConsumer}, nil
}

func behindGap(topic string, g *Gap) Result {
	count := ""
	switch {
	case g.Known:
		count = fmt.Sprint(g.Records, " ")
	case g.Records > 0:
		count = fmt.Sprintf("up to %d ", g.Records)
	}
	advice := "if consumers often lag this far, raise the retention settings that " + command("topic describe", topic) + " shows"
	switch g.Reason {
	case "compaction":
		advice = "the latest record of each key is still available"
	case "trim":
		advice = "an operator has removed the records"
	}
	return Result{
		Cause: BehindGap, What: fmt.Sprintf("%srecords are missing before the next one (%s)", count, g.Reason),
		Do: "continue from the cursor after the gap; " + advice,
	}
}

// atEnd explains an empty fetch: disks are full, the topic is empty, or the reader has caught up.
func atEnd(ctx context.Context, src Source, health *Health) (Result, error) {
	if len(health.FullDisks) > 0 {
		return Result{
			Cause: DiskFull,
			What:  "all records were read, and writes may be rejected because these nodes have full disks: " + strings.Join(health.FullDisks, ", "),
			Do:    "enlarge the disks, or lower retention, which deletes the oldest records; producers then resume automatically",
		}, nil
	}
	contents, err := src.Contents(ctx)
	switch {
	case err != nil:
		return Result{}, err
	case contents.LiveKeys:
		return Result{Cause: AtEnd, What: "the consumer has read all records", Do: waitForRecords}, nil
	case contents.Records == 0:
		return Result{
			Cause: Empty, What: "the topic has no records",
			Do: "start the topic's producers, or check that they use this topic; any earlier records were removed by retention or trimmed",
		}, nil
	}
	return Result{Cause: AtEnd, What: fmt.Sprintf("the consumer has read all %d records", contents.Records), Do: waitForRecords}, nil
}
