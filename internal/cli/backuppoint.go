package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/broker/archive"
)

// This file describes the point to which a backup or a recovery manifest restores.

// pointOut is the JSON form of a restore point. The keys are stable.
type pointOut struct {
	AsOf    time.Time       `json:"as_of"`
	Partial bool            `json:"partial"`
	Stale   []archive.Stale `json:"stale,omitempty"`
}

func pointJSON(b *archive.Summary) pointOut { return pointOut{b.Began, b.Partial(), b.Stale} }

func formatMoment(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// topicAsOf returns the moment to which a topic is restored, which is zero if the backup has none of its records.
func topicAsOf(b *archive.Summary, topic string) (_ time.Time, stale bool) {
	if i := slices.IndexFunc(b.Stale, func(s archive.Stale) bool { return s.Topic == topic }); i >= 0 {
		return b.Stale[i].AsOf, true
	}
	return b.Began, false
}

// partialSuffix returns the field that ends the summary line of a partial copy.
func partialSuffix(b *archive.Summary) string {
	if !b.Partial() {
		return ""
	}
	return " partial=true"
}

// maxStaleInTable is the number of stale topics that a table names.
const maxStaleInTable = 5

const stateComplete = "complete"

// pointTable prints rows that have the given columns and then a STATE. It omits that column if all rows are complete.
func (a *app) pointTable(header string, rows [][]string) error {
	if slices.ContainsFunc(rows, func(row []string) bool { return row[len(row)-1] != stateComplete }) {
		return a.table(header+" STATE", rows)
	}
	for i, row := range rows {
		rows[i] = row[:len(row)-1]
	}
	return a.table(header, rows)
}

// describeState returns the text of a table's column STATE.
func describeState(b *archive.Summary) string {
	if !b.Partial() {
		return stateComplete
	}
	var names []string
	for _, s := range b.Stale[:min(len(b.Stale), maxStaleInTable)] {
		names = append(names, s.Topic)
	}
	if more := len(b.Stale) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more (see --json)", more))
	}
	return "partial, stale: " + strings.Join(names, ", ")
}

// warnPartial prints the stale topics of a partial copy.
func (a *app) warnPartial(b *archive.Summary, noun string) {
	if !b.Partial() {
		return
	}
	fmt.Fprintf(a.stderr, "WARNING: %s %s is PARTIAL, because some topics were unavailable at %s:\n", noun, b.Name, formatMoment(b.Began))
	for _, s := range b.Stale {
		state := "it is missing from this " + noun
		if !s.AsOf.IsZero() {
			state = "it is as of " + formatMoment(s.AsOf)
		}
		fmt.Fprintln(a.stderr, printable(fmt.Sprintf("  topic %s is stale: %s (%s)", s.Topic, state, cmp.Or(s.Reason, "unavailable"))))
	}
}

// pointKind is what a command calls its restore points, and the flag that selects one.
type pointKind struct{ noun, flag string }

var (
	backupPoints   = pointKind{"backup", "--backup"}
	recoveryPoints = pointKind{"recovery manifest", "--manifest"}
)

// choosePoint returns the named restore point, or the newest if name is empty. It warns if that is partial, before the
// restore starts, so that the operator can still choose another.
func (a *app) choosePoint(ctx context.Context, from *archive.Repository, name string, kind pointKind) (archive.Summary, error) {
	point, _, err := from.Load(ctx, name)
	if err != nil || !point.Partial() {
		return point, err
	}
	if a.warnPartial(&point, kind.noun); name != "" {
		return point, nil
	}
	list, _, err := from.List(ctx)
	if err != nil {
		return point, err
	}
	if complete := newestComplete(list); complete != "" {
		fmt.Fprintf(a.stderr, "the newest complete %s is %s: to restore that one instead, add %s %s\n", kind.noun, complete, kind.flag, complete)
	} else {
		fmt.Fprintf(a.stderr, "there is no complete %s\n", kind.noun)
	}
	return point, nil
}

// newestComplete returns the name of the last copy in list that is not partial, or "".
func newestComplete(list []archive.Summary) string {
	for i := len(list) - 1; i >= 0; i-- {
		if !list[i].Partial() {
			return list[i].Name
		}
	}
	return ""
}
