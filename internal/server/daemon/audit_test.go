//go:build ci

package daemon

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func TestAuditLogHasOnlyOutcomesOfCommands(t *testing.T) {
	t.Parallel()
	b, ctx := startHTTPSBroker(t), t.Context()
	create(t, b.admin, "jobs", "log")
	_, err := b.admin.Produce(ctx, "jobs", record.Record{Value: make([]byte, 600)})
	must(t, err)
	jobs, err := b.admin.Queue("jobs", "q").Claim(ctx, 1)
	must(t, err)
	must(t, jobs[0].Reject(ctx, "poison"))
	_, err = client.Collect(b.admin.Queue("jobs", "q").DeadLetters(ctx)) // waits for the dead letter
	must(t, err)
	granted, err := b.admin.Admin().Grant(ctx, client.Access{
		Name: "app", Allow: []string{"write,share:jobs", "read:orders"}, Quota: client.Quota{"storage": 500, "connections": 1},
	}, 0)
	must(t, err)
	app := dial(t, granted.URL)

	file, err := os.Open(filepath.Join(b.logs, "audit"))
	must(t, err)
	defer file.Close()
	wantAudit := func(command, want string) {
		t.Helper()
		got := ""
		for events := json.NewDecoder(file); events.More(); {
			var e authz.Event
			if must(t, events.Decode(&e)); e.Who == "app" {
				got += fmt.Sprintf("%s: %s;", e.Action, e.Code)
			}
		}
		if got != want {
			t.Errorf("%s logged %q, want %q", command, got, want)
		}
	}

	_, err = app.Why(ctx, "jobs", client.FromStart())
	must(t, err)
	wantAudit("why", "")

	login, _, _ := strings.Cut(strings.TrimPrefix(granted.URL, "quire://"), "@")
	b.expect(429, login, "GET", "/v1/topics", "")
	wantAudit("a login beyond the connections quota", "")

	if _, err := app.Queue("jobs", "q").RedriveAll(ctx); status.CodeOf(err) != status.Quota {
		t.Errorf("redrive beyond the storage quota: %v", err)
	}
	wantAudit("redrive", "redrive dead letters: quota;")

	for _, want := range []uint64{1, 0} {
		if n, err := app.Queue("jobs", "q").DiscardAll(ctx); n != want || err != nil {
			t.Errorf("discarded %d, %v; want %d", n, err, want)
		}
		wantAudit("discard", "discard dead letters: ok;")
	}

	if _, err := app.Queue("orders", "q").Claim(ctx, 1); !strings.Contains(fmt.Sprint(err), `groups and queues of topic "orders"`) {
		t.Errorf("claim without the permission share: %v", err)
	}
	wantAudit("claim", "share: not_permitted;")
}
