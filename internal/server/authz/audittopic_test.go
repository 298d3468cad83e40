package authz

import (
	"bytes"
	"context"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/status"
)

func TestUnwritableAuditTopicDoesNotBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, err := OpenAudit(filepath.Join(t.TempDir(), "audit.jsonl"), time.Now, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		var room atomic.Bool
		written := make(chan [][]byte, 10)
		ctx, stop := context.WithCancel(t.Context())
		go a.publish(ctx, func(_ context.Context, lines [][]byte) error {
			if !room.Load() {
				return status.New(status.DiskFull, "no room")
			}
			written <- lines
			return nil
		})
		a.logEvent(Event{Action: "first"}, nil)
		synctest.Wait()
		for range maxBacklog + 7 {
			a.logEvent(Event{Action: "more"}, nil)
		}
		time.Sleep(time.Minute)
		room.Store(true)
		if first := <-written; !bytes.Contains(first[0], []byte("first")) {
			t.Errorf("event was lost after a rejected write: %s", first[0])
		}
		if rest := <-written; len(rest) != maxBacklog+1 || !bytes.Contains(rest[maxBacklog], []byte(`"left_out":7`)) {
			t.Errorf("%d lines, the last one %s", len(rest), rest[len(rest)-1])
		}
		a.logEvent(Event{Action: "last"}, nil)
		stop()
		<-written
	})
}
