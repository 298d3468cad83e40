package cli

import (
	"context"
	"iter"
	"strconv"
	"strings"

	"github.com/quirelog/quire/client"
)

// The value of --reason may be pasted from output that has escaped it. It cannot simply be unescaped, because printable leaves
// backslashes as they are. So it is compared with the printed forms of the stored reasons.

func mayBeEscaped(text string) bool { return strings.Contains(text, `\`) }

// printsAs reports whether a table or a quotation shows reason as text.
func printsAs(reason, text string) bool {
	return printable(reason) == text || strconv.Quote(reason) == `"`+text+`"`
}

// resolveDeadReason returns the stored reason that text stands for. An exact match takes precedence.
func resolveDeadReason(ctx context.Context, q *client.Queue, text string) (string, error) {
	if !mayBeEscaped(text) {
		return text, nil
	}
	match, ambiguous := text, false
	for letter, err := range q.DeadLetters(ctx) {
		if err != nil || letter.Reason == text {
			return text, err
		}
		if letter.Reason != match && printsAs(letter.Reason, text) {
			match, ambiguous = letter.Reason, match != text
		}
	}
	if ambiguous {
		return "", usage("several reasons are printed as %s: pass the exact text from `quire queue dead reasons --json`", printable(text))
	}
	return match, nil
}

// jobsWithReason lists the jobs whose last error is text, or is printed as text.
func jobsWithReason(ctx context.Context, q *client.Queue, state client.ListState, text string) iter.Seq2[client.PeekedJob, error] {
	if !mayBeEscaped(text) {
		return q.JobsWithReason(ctx, state, text)
	}
	return func(yield func(client.PeekedJob, error) bool) {
		for job, err := range q.Jobs(ctx, state) {
			reason := ""
			if n := len(job.Errors); n > 0 {
				reason = job.Errors[n-1].Reason
			}
			if (err != nil || reason == text || printsAs(reason, text)) && !yield(job, err) {
				return
			}
		}
	}
}
