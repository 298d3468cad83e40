//go:build unix

package authz

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestReopenedAuditLogContinuesInNewFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	a, err := OpenAudit(path, time.Now, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	a.logEvent(Event{Action: "before"}, nil)
	if err := os.Rename(path, path+".old"); err != nil {
		t.Fatal(err)
	}
	(&Guard{audit: a}).ReopenAudit()
	a.logEvent(Event{Action: "after"}, nil)
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	for file, action := range map[string]string{path + ".old": "before", path: "after"} {
		if text, err := os.ReadFile(file); strings.Count(string(text), "\n") != 1 || !strings.Contains(string(text), action) {
			t.Errorf("%s has %q (%v), want only the event %s", file, text, err, action)
		}
	}
}
