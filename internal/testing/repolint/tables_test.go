package repolint

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/cli"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

var update = flag.Bool("update", false, "regenerate the tables and command output in the documents")

func TestErrorsPageMatchesStatusTable(t *testing.T) {
	checkTable(t, "docs/reference/errors.md", "codes", errorTable(status.Table()))
}

// errorTable renders the status table for docs/reference/errors.md.
func errorTable(rows []status.Row) string {
	var b strings.Builder
	b.WriteString("| code | what happened | what to do | again? | outcome | exit |\n|---|---|---|---|---|---|\n")
	for _, r := range rows {
		again, outcome := "no", "no effect"
		if r.Retryable {
			again = "yes"
		}
		if r.Outcome == status.MaybeApplied {
			outcome = "unknown"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s | %s | %d |\n", r.Code, r.Description(), r.Remedy(), again, outcome, r.Exit)
	}
	return b.String()
}

func TestCommandsPageListsAllCommands(t *testing.T) {
	var b strings.Builder
	b.WriteString("| command | what it does |\n|---|---|\n")
	for _, c := range cli.Commands() {
		fmt.Fprintf(&b, "| `%s` | %s |\n", strings.ReplaceAll(c.Usage, "|", "\\|"), c.Short)
	}
	checkTable(t, "docs/reference/commands.md", "commands", b.String())
}

func TestSettingsPageListsTopicSettings(t *testing.T) {
	checkTable(t, "docs/reference/settings.md", "topic-settings", settingsTable(catalog.SettingsTable()))
}

// settingsTable renders the topic settings for docs/reference/settings.md.
func settingsTable(rows []catalog.Setting) string {
	var b strings.Builder
	b.WriteString("| setting | default | allowed | meaning |\n|---|---|---|---|\n")
	for _, r := range rows {
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", r.Name, r.Default, r.Allowed, r.Meaning)
	}
	return b.String()
}

func TestLimitsPageListsRecordLimits(t *testing.T) {
	checkTable(t, "docs/reference/limits.md", "records", recordTable())
}

// recordTable renders the limits on records and batches.
func recordTable() string {
	var b strings.Builder
	b.WriteString("| resource | limit | when exceeded |\n|---|---|---|\n")
	row := func(what, limit string, code status.Code) {
		fmt.Fprintf(&b, "| %s | %s | `%s` |\n", what, limit, code)
	}
	row("key", size(record.MaxKey), status.RecordTooLarge)
	row("value", size(record.MaxValue)+", up to "+size(record.MaxValueBound)+" by `max-value-bytes`",
		status.RecordTooLarge)
	row("headers of a record", fmt.Sprintf("%d, %s together", record.MaxHeaders, size(record.MaxHeaderBytes)),
		status.RecordTooLarge)
	row("batch", fmt.Sprintf("%s, %d records", size(batch.MaxSize), batch.MaxRecords), status.BatchTooLarge)
	return b.String()
}

func TestLimitsPageListsConnectionLimits(t *testing.T) {
	checkTable(t, "docs/reference/limits.md", "connections", connectionTable())
}

// connectionTable renders the limits that a client can hit, using the constants that enforce them.
func connectionTable() string {
	var b strings.Builder
	b.WriteString("| resource | limit | when exceeded |\n|---|---|---|\n")
	row := func(what, limit, beyond string) { fmt.Fprintf(&b, "| %s | %s | %s |\n", what, limit, beyond) }
	row("frame", size(wire.MaxFrame)+", "+size(wire.MaxHandshakeFrame)+" before the handshake",
		"`"+string(status.FrameTooLarge)+"`")
	row("requests in flight on a connection", fmt.Sprint(wire.MaxInFlight), "`"+string(status.LimitReached)+"`")
	row("wait time of a fetch", logreader.MaxWait.String(), "the wait is capped")
	row("cursor", fmt.Sprintf("%d characters", cursors.MaxToken), "`"+string(status.CursorInvalid)+"`")
	row("vnodes", fmt.Sprint(catalog.MaxVnodes), "`"+string(status.LimitReached)+"`")
	row("topics", fmt.Sprint(catalog.MaxTopics), "`"+string(status.LimitReached)+"`")
	row("partitions per topic", fmt.Sprint(catalog.MaxPartitions), "`"+string(status.InvalidArgument)+"`")
	row("active ranges per topic", fmt.Sprint(catalog.MaxRanges), "`"+string(status.LimitReached)+"`")
	row("ended ranges per topic that are kept for old cursors", fmt.Sprint(catalog.MaxStubs),
		"the oldest is forgotten; a cursor in it gets a gap")
	row("sealed segments per range", fmt.Sprint(catalog.MaxSegments), "`"+string(status.LimitReached)+"`")
	row("drain time of a stopping broker", daemon.DrainTimeout.String(), "remaining connections are closed")
	return b.String()
}

// size formats a byte count in the largest unit that divides it evenly.
func size(n int) string {
	switch {
	case n%(1<<20) == 0:
		return fmt.Sprintf("%d MiB", n>>20)
	case n%(1<<10) == 0:
		return fmt.Sprintf("%d KiB", n>>10)
	}
	return fmt.Sprintf("%d bytes", n)
}

// checkTable compares want with the section of document between the begin and end markers for name. With
// -update it rewrites the section.
func checkTable(t *testing.T, document, name, want string) {
	t.Helper()
	file := filepath.Join(root(), filepath.FromSlash(document))
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	begin, end := "<!-- begin "+name+" -->\n", "<!-- end "+name+" -->\n"
	text := string(content)
	head, rest, ok1 := strings.Cut(text, begin)
	got, tail, ok2 := strings.Cut(rest, end)
	if !ok1 || !ok2 {
		t.Fatalf("%s: has no begin and end markers for the table %q", document, name)
	}
	if got == want {
		return
	}
	if !*update {
		t.Fatalf("%s: the table %q is out of date; run `go test ./internal/testing/repolint -update`", document, name)
	}
	text = head + begin + want + end + tail
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
