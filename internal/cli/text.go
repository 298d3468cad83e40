package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/quirelog/quire/internal/format/jsonl"
)

// printJSON writes v to stdout as one line of JSON.
func (a *app) printJSON(v any) error {
	enc := json.NewEncoder(a.stdout)
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// printLines writes each value to stdout as one line of JSON.
func printLines[V any](a *app, values []V) error {
	for _, v := range values {
		if err := a.printJSON(v); err != nil {
			return err
		}
	}
	return nil
}

// table prints rows under a heading, aligned. Cells are escaped with [printable].
func (a *app) table(heading string, rows [][]string) error {
	w := tabwriter.NewWriter(a.stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, strings.ReplaceAll(heading, " ", "\t"))
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = printable(cell)
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	err := w.Flush()
	if len(rows) == 0 {
		a.note("(none)")
	}
	return err
}

// jsonTime formats a time for JSON output and tables.
func jsonTime(t time.Time) string { return jsonl.Time(t) }
