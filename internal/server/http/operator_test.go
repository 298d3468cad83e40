package httpfront

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

type brokenResponse struct{ http.ResponseWriter }

func (brokenResponse) Write([]byte) (int, error) { return 0, net.ErrClosed }

func TestAbandonedScrapeLogsNoError(t *testing.T) {
	metrics := prometheus.NewRegistry()
	for i := range 100 {
		metrics.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: fmt.Sprint("gauge_", i)}))
	}
	var log bytes.Buffer
	scrapes := (&Server{log: slog.New(slog.NewTextHandler(&log, nil))}).scrapes(metrics)
	for _, encoding := range []string{"identity", "gzip"} {
		r := httptest.NewRequest("GET", "/metrics", nil)
		r.Header.Set("Accept-Encoding", encoding)
		if scrapes.ServeHTTP(brokenResponse{httptest.NewRecorder()}, r); log.Len() > 0 {
			t.Fatalf("%s: logged %s", encoding, &log)
		}
	}

	broken := prometheus.NewDesc("broken", "", nil, nil)
	metrics.MustRegister(prometheus.CollectorFunc(func(c chan<- prometheus.Metric) { c <- prometheus.NewInvalidMetric(broken, net.ErrClosed) }))
	w := httptest.NewRecorder()
	scrapes.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if strings.Count(log.String(), "level=ERROR") != 1 || !strings.Contains(w.Body.String(), "gauge_99") {
		t.Errorf("a failing collector logged %q, and left %d bytes of metrics", &log, w.Body.Len())
	}
}

func TestRequestForOtherClusterIsRejected(t *testing.T) {
	s := open(t)
	own := s.must("PUT", "/v1/topics/cache/keys/k", "ours").Header.Get("Quire-Cluster")
	r := s.do("PUT", "/v1/topics/cache/keys/k", "theirs", "Quire-Cluster", "another")
	if r.StatusCode != 503 || own == "" || r.Header.Get("Quire-Cluster") != own || !strings.Contains(r.text, `"again":true`) {
		t.Errorf("status %d from cluster %q: %s", r.StatusCode, r.Header.Get("Quire-Cluster"), r.text)
	}
	if r := s.must("GET", "/v1/topics/cache/keys/k", "", "Quire-Cluster", own); r.text != "ours" {
		t.Errorf("the value is %q", r.text)
	}
}
