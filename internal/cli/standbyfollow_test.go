package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/standby"
	"github.com/quirelog/quire/internal/testing/faultbucket"
)

func TestFollowerIsReadyAfterFirstCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := faultbucket.New()
		f, err := standby.Follow(t.Context(), standby.Config{FS: vfs.NewMem(), Dir: "d", Source: standby.Source{Bucket: bucket}})
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		handler := standbyHandler(f)
		expect := func(path string, code int, text string) {
			t.Helper()
			w := httptest.NewRecorder()
			if handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil)); w.Code != code || !strings.Contains(w.Body.String(), text) {
				t.Errorf("%s: got %d %s, want %d with %q", path, w.Code, w.Body, code, text)
			}
		}
		<-time.After(time.Minute)
		if err := f.Round(t.Context()); !standby.IsTransient(err) {
			t.Fatalf("following an empty bucket: %v", err)
		}
		expect("/healthz", http.StatusOK, "ok")
		expect("/readyz", http.StatusServiceUnavailable, "incomplete")
		expect("/metrics", http.StatusOK, "\nquire_standby_lag_seconds 60\n")
		expect("/metrics", http.StatusOK, "\nquire_standby_failures_total 1\n")

		primary, err := node.Open(node.Config{FS: vfs.NewMem(), Dir: "d"})
		if err != nil {
			t.Fatal(err)
		}
		defer primary.Close()
		done, err := archive.InBucket(bucket).Create(t.Context(), primary.Manifests, archive.Config{})
		if err == nil {
			err = f.Round(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Until(done.Began.Add(20 * time.Second)))
		expect("/readyz", http.StatusOK, "ok")
		expect("/metrics", http.StatusOK, "\nquire_standby_lag_seconds 20\n")
	})
}
