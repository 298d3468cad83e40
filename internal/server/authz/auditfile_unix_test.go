//go:build unix

package authz

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestUnreadAuditPipeDoesNotBlock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	a, err := OpenAudit(path, time.Now, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	logged := 0
	for ; a.Dropped() < 10; logged++ {
		a.logEvent(Event{Action: "create", About: strings.Repeat("t", maxAboutBytes)}, nil)
	}
	pipe, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	for lines := json.NewDecoder(pipe); logged > 0; { // each event arrives or is reported as left out
		var e Event
		if err := lines.Decode(&e); err != nil {
			t.Fatal(err)
		}
		logged -= max(e.Left, 1)
	}
	if logged != 0 {
		t.Errorf("%d events too many were reported as left out", -logged)
	}
}
