package cli

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// defaultMatches is the number of records at which a search stops, unless --last is given.
const defaultMatches = 100

// valueSearch holds the flags and the progress of consume --contains.
type valueSearch struct {
	text       string
	ignoreCase bool
	limitText  string
	// limit is the number of scanned bytes after which no further page is requested; 0 means no limit.
	limit    uint64
	progress searchProgress
}

// searchProgress reports how far a search got. Its JSON keys are stable.
type searchProgress struct {
	Type    string `json:"type"`
	Records uint64 `json:"scanned_records"`
	Bytes   uint64 `json:"scanned_bytes"`
	To      string `json:"scanned_to,omitempty"`
	// Remaining counts the older records that were not examined, and Before is the value of --to that searches them.
	Remaining uint64 `json:"remaining"`
	Before    string `json:"before,omitempty"`
}

// addSearchFlags defines the flags of a search. The other flags of consume must already be defined.
func addSearchFlags(cmd *cobra.Command) *valueSearch {
	s, flags := &valueSearch{}, cmd.Flags()
	flags.StringVar(&s.text, "contains", "", "search backwards for the newest records whose value contains this text")
	flags.BoolVar(&s.ignoreCase, "ignore-case", false, "with --contains, ignore upper and lower case")
	flags.StringVar(&s.limitText, "scan", "1GiB", "with --contains, stop after examining about this much data; 0 means no limit")
	for _, name := range []string{"follow", "group", "id", "max"} {
		cmd.MarkFlagsMutuallyExclusive("contains", name)
	}
	return s
}

// applyTo validates the flags, and adds the search to f if one is requested.
func (s *valueSearch) applyTo(cmd *cobra.Command, f *consumeFlags) (err error) {
	switch changed := cmd.Flags().Changed; {
	case !changed("contains") && (changed("ignore-case") || changed("scan")):
		return usage("--ignore-case and --scan require --contains")
	case !changed("contains"):
		return nil
	case s.text == "":
		return usage("--contains must not be empty")
	}
	if s.limit, err = catalog.ParseSize(s.limitText); err != nil {
		return usage("--scan must be a size such as 512MiB, got %q", s.limitText)
	}
	f.search, f.last = s, cmp.Or(f.last, defaultMatches)
	return nil
}

func (s *valueSearch) option() client.BackwardOption {
	if s.ignoreCase {
		return client.BackwardContainingFold(s.text)
	}
	return client.BackwardContaining(s.text)
}

// advance adds a page to the progress, and reports whether the search may examine more data.
func (s *valueSearch) advance(page *client.Page) bool {
	p := &s.progress
	p.Type, p.Records, p.Bytes = "search", p.Records+page.ScannedRecords, p.Bytes+page.ScannedBytes
	if !page.ScannedTo.IsZero() {
		p.To = jsonTime(page.ScannedTo)
	}
	if p.Remaining, p.Before = page.Remaining, page.Cursor; page.AtStart {
		p.Before = ""
	}
	return s.limit == 0 || p.Bytes < s.limit
}

// printProgress prints how far a search got: to stdout with --json, and otherwise to stderr.
func (a *app) printProgress(p *searchProgress) (err error) {
	switch {
	case a.json:
		return a.printJSON(p)
	case p.Before == "":
		_, err = fmt.Fprintf(a.stderr, "quire: searched %s; no older ones remain\n", plural(int(p.Records), "record"))
	default:
		_, err = fmt.Fprintf(a.stderr, "quire: searched %s, back to %s; to search the remaining %s, repeat the command with --to %s\n",
			plural(int(p.Records), "record"), cmp.Or(p.To, "the same time"), plural(int(p.Remaining), "record"), p.Before)
	}
	return err
}
