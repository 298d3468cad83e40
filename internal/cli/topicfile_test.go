package cli_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/cli"
)

// session starts a broker, and returns a function that runs a command line, checks its exit status and that its output
// contains want, and returns its stdout.
func session(t *testing.T) func(line, stdin string, exit int, want string) string {
	environ := []string{"QUIRE_ADDR=" + broker(t)}
	return func(line, stdin string, exit int, want string) string {
		t.Helper()
		var stdout, stderr bytes.Buffer
		got := cli.Main(t.Context(), strings.Fields(line), strings.NewReader(stdin), &stdout, &stderr, environ)
		if got != exit || !strings.Contains(stdout.String()+stderr.String(), want) {
			t.Errorf("quire %s: exit status %d, output\n%s%s\nwant %d and %q", line, got, &stdout, &stderr, exit, want)
		}
		return stdout.String()
	}
}

func TestApplyDeletesRecordsOnlyWithConsent(t *testing.T) {
	quire := session(t)
	quire("apply -", "topics: {orders: {retention-age: 7d}}", 0, "create topic orders\n  + type=log\n  + retention-age=7d\napplied\n")
	before := quire("export", "", 0, "orders")
	const shorter = "topics: {new: , orders: {retention-age: 1d}}"
	quire("apply - --dry-run", shorter, 0, "  - retention-age=7d\n  + retention-age=1d\n  ! deletes the records that are older than 1d\ndry run")
	quire("apply -", shorter, 4, "pass --yes")
	if refused, dry := quire("apply - --json", shorter, 4, `"losses":[`), quire("apply - --json --dry-run", shorter, 0, ""); refused != dry {
		t.Errorf("the refusal printed %s, and the dry run %s", refused, dry)
	}
	quire("apply -", before, 0, "no changes\n")
	if after := quire("export", "", 0, ""); after != before {
		t.Errorf("the topics were changed:\n%s", after)
	}
	quire("apply - --yes --json", shorter, 0, `"losses":["deletes the records that are older than 1d"]}],"unlisted":[],"applied":true}`)
	quire("apply -", "topics:", 0, "kept what the file does not list (2 in all, such as topic new)")
	quire("export", "", 0, "retention-age: 1d")
}

func TestApplyOfInvalidFileChangesNothing(t *testing.T) {
	quire := session(t)
	quire("apply -", "topics:\n  good:\n  bad: {retention-age: soon}", 2, "line 3: ")
	quire("apply -", "topics:\n  good:\n  bad: {replicas: 3}", 1, "line 3: topic bad: replicas=3 requires")
	quire("apply -", "topics:\n  good:\n  acme/default/bad:", 3, `line 3: topic acme/default/bad: tenant "acme" not found`)
	quire("export", "", 0, "topics: {}\n")
}

func TestCreateIfNotExistsLeavesTopicUnchanged(t *testing.T) {
	quire := session(t)
	quire("topic create t --if-not-exists", "", 0, "created t (log)")
	quire("topic create t --if-not-exists --ranges 4 --retention-age 1h", "", 0, "run `quire topic set t retention-age=1h`")
	quire("topic create t --if-not-exists --json", "", 0, `"retention_age":"0"`)
	quire("topic create t --if-not-exists --type cache", "", 4, "but with the type log")
	quire("topic create t", "", 4, "already exists")
}
