package httpfront

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/server/api"
)

var consoleScript = strings.Repeat("export const answer = 42;\n", 100)

// consoleGetter returns a function that sends a GET request, with pairs of header names and values, to a server that
// has a small console.
func consoleGetter(t *testing.T) func(url string, headers ...string) *httptest.ResponseRecorder {
	s, err := New(Config{
		Service: api.New(api.Config{}), Metrics: prometheus.NewRegistry(), Origins: []string{"https://app.example.com"},
		Console: fstest.MapFS{"index.html": {Data: []byte("<!doctype html>")}, "lib/app.js": {Data: []byte(consoleScript)}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return func(url string, headers ...string) *httptest.ResponseRecorder {
		r, w := httptest.NewRequestWithContext(t.Context(), http.MethodGet, url, nil), httptest.NewRecorder()
		for i := 0; i < len(headers); i += 2 {
			r.Header.Set(headers[i], headers[i+1])
		}
		s.http.Handler.ServeHTTP(w, r)
		return w
	}
}

func TestConsoleFilesAreCompressedAndRevalidated(t *testing.T) {
	get := consoleGetter(t)
	const url = "http://localhost/console/lib/app.js"
	plain, zipped := get(url, "Accept-Encoding", "br, gzip;q=0"), get(url, "Accept-Encoding", "br, gzip")
	if h := plain.Header(); plain.Body.String() != consoleScript || h.Get("Content-Type") != "text/javascript; charset=utf-8" ||
		h.Get("Content-Security-Policy") != consolePolicy || h.Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("got %d with headers %v", plain.Code, h)
	}
	z, err := gzip.NewReader(zipped.Body)
	if err != nil {
		t.Fatal(err)
	}
	if text, err := io.ReadAll(z); err != nil || string(text) != consoleScript || zipped.Header().Get("Content-Encoding") != "gzip" {
		t.Errorf("compressed response: %v, headers %v", err, zipped.Header())
	}
	tag := zipped.Header().Get("ETag")
	if got := get(url, "Accept-Encoding", "gzip", "If-None-Match", tag); got.Code != http.StatusNotModified {
		t.Errorf("revalidation: got %d", got.Code)
	}
	if got := get(url, "If-None-Match", tag); got.Code != http.StatusOK {
		t.Errorf("the tag of the compressed file matches the plain one: got %d", got.Code)
	}
}

func TestConsolePaths(t *testing.T) {
	get := consoleGetter(t)
	for url, want := range map[string]int{
		"http://localhost/console/":                  200,
		"http://localhost/console":                   302,
		"http://localhost/":                          302,
		"http://localhost/console/lib":               404,
		"http://localhost/console/lib/../index.html": 404,
		"http://rebound.example.com/console/":        403,
	} {
		if got := get(url, "Accept", "text/html"); got.Code != want || want == 302 && got.Header().Get("Location") != "console/" {
			t.Errorf("%s: got %d with headers %v, want %d", url, got.Code, got.Header(), want)
		}
	}
}

func TestAPIResponsesCannotBeLoadedAsCode(t *testing.T) {
	get := consoleGetter(t)
	for dest, want := range map[string]int{"script": 403, "style": 403, "worker": 403, "serviceworker": 403, "empty": 200, "document": 200} {
		if got := get("http://localhost/v1/errors/internal", "Sec-Fetch-Dest", dest); got.Code != want {
			t.Errorf("Sec-Fetch-Dest: %s: got %d, want %d", dest, got.Code, want)
		}
	}
}

func TestCORSExcludesLoginCookie(t *testing.T) {
	h := consoleGetter(t)("http://localhost/v1/errors/internal", "Origin", "https://app.example.com").Header()
	if allowed := h.Get("Access-Control-Allow-Headers"); allowed == "" || strings.Contains(allowed, consoleHeader) ||
		h.Get("Access-Control-Allow-Credentials") != "" {
		t.Errorf("got headers %v", h)
	}
}
