package diagnosis

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// These causes describe harm that a group or queue can suffer while it receives records.
const (
	RecordsMissed = "records_missed"
	RetentionNear = "retention_near"
	HandlerHung   = "handler_hung"
)

// Finding is a further problem of a group or queue, besides the cause in its Result.
type Finding struct {
	Cause    string   `json:"cause"`
	Severity Severity `json:"severity"`
	What     string   `json:"what"`
	Do       string   `json:"do"`
}

// withFindings adds the findings that are not nil to r. If r's own cause is no problem, the most severe finding replaces it.
func withFindings(r Result, found ...*Finding) Result {
	for _, f := range found {
		if f != nil {
			r.More = append(r.More, *f)
		}
	}
	slices.SortStableFunc(r.More, func(a, b Finding) int { return b.Severity.rank() - a.Severity.rank() })
	if len(r.More) > 0 && !cmp.Or(r.Severity, severityOf(r.Cause)).IsProblem() {
		top := r.More[0]
		r.Cause, r.Severity, r.What, r.Do, r.More = top.Cause, top.Severity, top.What, top.Do, r.More[1:]
	}
	return r
}

// missedFinding reports the records that were removed before a group or queue had finished them. ending says how the
// finding ends.
func missedFinding(ctx context.Context, src Source, reader readerName, missed uint64, ending string) *Finding {
	if missed == 0 {
		return nil
	}
	contents, err := src.Contents(ctx)
	// Suggest twice the current size or limit, rounded up.
	raiseHold := command("topic set", reader.topic, fmt.Sprintf("retention-hold-bytes=%dGiB", max(contents.Bytes, contents.HoldBytes)>>29+1))
	if err != nil { // a guess could lower the setting, which deletes records
		raiseHold = "a higher retention-hold-bytes"
	} else if contents.Compacted {
		return &Finding{
			Cause: RecordsMissed, Severity: Warning,
			What: fmt.Sprintf("compaction has removed %s that the %s had not read; it still gets the current value of each key",
				plural(missed, "change"), reader.kind),
			Do: "if it needs every change, raise the topic's compact-after, or run " + raiseHold +
				"; either takes more disk space; " + ending,
		}
	}
	what := fmt.Sprintf("retention or a trim has deleted %s that the %s had not finished", plural(missed, "record"), reader.kind)
	lost := "them"
	if contents.Partitioned { // the count is a difference of offsets, and nothing records which of the deleted ones were aborted
		what, lost = what+", including any that Kafka transactions aborted", "those that were not aborted"
	}
	return &Finding{
		Cause: RecordsMissed, Severity: Critical, What: what,
		Do: "produce " + lost + " again from their source or a backup, and make retention wait for unfinished records with " +
			raiseHold + ", which takes more disk space; " + ending,
	}
}

// retentionFinding reports that retention is about to delete records that a group or queue has not finished.
func retentionFinding(reader readerName, risk *quirev1.RetentionRisk) *Finding {
	if risk == nil {
		return nil
	}
	raised := scaleNumbers(risk.Limit, max(2, (risk.Percent+49)/50)) // the backlog then uses at most half
	return &Finding{
		Cause: RetentionNear, Severity: Warning,
		What: fmt.Sprintf("retention is about to delete records that the %s has not finished: its backlog has reached %d%% of %s=%s",
			reader.kind, risk.Percent, risk.Setting, risk.Limit),
		Do: fmt.Sprintf("let the %s catch up, or keep the records longer with %s, which takes more disk space",
			reader.kind, command("topic set", reader.topic, risk.Setting+"="+raised)),
	}
}

var number = regexp.MustCompile(`[0-9.]+`)

// scaleNumbers multiplies a size or a duration, such as "10GiB" or "1h30m", and keeps its units.
func scaleNumbers(quantity string, factor uint32) string {
	return number.ReplaceAllStringFunc(quantity, func(digits string) string {
		n, _ := strconv.ParseFloat(digits, 64)
		return strconv.FormatFloat(n*float64(factor), 'f', -1, 64)
	})
}

const (
	// A worker extends a lease two or three times per lease duration. A handler is suspected of hanging after
	// hungExtensions of them, or after hungAfter if the lease is long.
	hungExtensions = 10
	hungAfter      = 15 * time.Minute

	setJobTimeout = "set a job timeout (`ProcessTimeout` in Go, `timeout` in Python and TypeScript), after which the job is retried"
)

// hungFinding reports a lease that its worker keeps extending.
func hungFinding(reader readerName, l *quirev1.ExtendedLease) *Finding {
	held := time.Duration(l.GetHeldMs()) * time.Millisecond
	if l.GetExtensions() < hungExtensions && held < hungAfter {
		return nil
	}
	worker := "a worker"
	if l.Consumer != "" {
		worker = fmt.Sprintf("worker %q", l.Consumer)
	}
	return &Finding{
		Cause: HandlerHung, Severity: Warning,
		What: fmt.Sprintf("%s has held a job for %v and keeps extending its lease, so the lease will not expire; "+
			"its handler may be slow or hung, or the worker may be waiting to retry a rejected write or a handler that asked to retry later",
			worker, held.Round(time.Second)),
		Do: "check that worker's log, which reports each such wait and its cause (its wait hook gets them instead, if it has one); " +
			"a wait ends once its cause is fixed; only if the handler hangs, restart the worker, " +
			"which costs its jobs an attempt, and " + setJobTimeout + "; " +
			reader.command("peek") + " lists the jobs",
	}
}
