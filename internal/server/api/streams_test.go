package api_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestReaderRenewsStreamWithoutWritePermissionOrCharge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		always := func(*api.Stream, bool) error { return nil }
		_, _, err := b.admin.Streams().Create(t.Context(), "chat", api.StreamConfig{ContentType: "text/plain", TTL: 20}, nil, always)
		check(t, err)
		for i := range 4 {
			virtual.Sleep(15 * time.Second)
			login := b.createIdentity(identity{right: "read"}, api.StreamTopic)
			if code, _ := b.sendHTTP(login, "", &operation{route: "GET /v1/stream/chat"}); code != "" {
				t.Fatalf("read %d failed: %s", i+1, code)
			}
		}
		if got := b.outcome(""); got.Written != 0 || len(got.Audit) != 0 {
			t.Errorf("got %+v, want no write charge and no audit event", got)
		}
	})
}
