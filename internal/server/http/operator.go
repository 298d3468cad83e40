package httpfront

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/pprof"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quirelog/quire/status"
)

// handler routes paths under /v1/ to the client API, those under /console/ to its files, and all others to the operator routes.
func (s *Server) handler(metrics prometheus.Gatherer) http.Handler {
	operators := s.operators(metrics)
	// The API bypasses http.ServeMux, which cleans paths that contain .. or // and would redirect to a
	// different key.
	return s.browsers.guard(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/") {
			s.serve(w, r)
			return
		}
		if isAPIOnly(r) {
			writeError(w, r, errAPIOnly)
			return
		}
		if s.console != nil && isConsoleRequest(r) {
			if err := s.serveConsole(w, r); err != nil {
				writeError(w, r, err)
			}
			return
		}
		if err := s.authorizeOperator(w, r); err != nil {
			writeError(w, r, err)
			return
		}
		s.serveIf(operators, w, r)
	}))
}

// serveIf applies a request's If-Match and If-None-Match headers to the response of a health, metrics or
// profiling endpoint.
func (s *Server) serveIf(h http.Handler, w http.ResponseWriter, r *http.Request) {
	p, err := parsePreconditions(r.Header)
	switch {
	case err != nil:
	case !p.present():
		h.ServeHTTP(w, r)
	default:
		a := s.newResponseWriter(w, WriteTimeout)
		a.conditions = &p
		h.ServeHTTP(a, r)
		err = a.finish(nil)
	}
	if err != nil {
		writeError(w, r, err)
	}
}

// operators returns the handler for health checks, metrics and profiles.
func (s *Server) operators(metrics prometheus.Gatherer) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", s.healthz)
	mux.HandleFunc("GET /readyz", s.readyz)
	mux.Handle("GET /metrics", s.scrapes(metrics))
	mux.Handle("/debug/pprof/", loopbackOnly(http.HandlerFunc(pprof.Index)))
	mux.Handle("/debug/pprof/cmdline", loopbackOnly(http.HandlerFunc(pprof.Cmdline)))
	mux.Handle("/debug/pprof/mutex", loopbackOnly(&mutexProfile{}))
	mux.Handle("/debug/pprof/profile", loopbackOnly(http.HandlerFunc(pprof.Profile)))
	mux.Handle("/debug/pprof/symbol", loopbackOnly(http.HandlerFunc(pprof.Symbol)))
	mux.Handle("/debug/pprof/trace", loopbackOnly(http.HandlerFunc(pprof.Trace)))
	return mux
}

// scrapes returns the handler of /metrics. It logs a collector that fails, and serves the other metrics. A scraper that has
// given up is no error of the broker, and is most likely when the broker is overloaded.
func (s *Server) scrapes(metrics prometheus.Gatherer) http.Handler {
	h := promhttp.HandlerFor(metrics, promhttp.HandlerOpts{
		ErrorLog:            slog.NewLogLogger(s.log.Handler(), slog.LevelError),
		ErrorHandling:       promhttp.ContinueOnError,
		MaxRequestsInFlight: 8,
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		scrape := &scrapeWriter{ResponseWriter: w}
		if h.ServeHTTP(scrape, r); scrape.err != nil {
			s.log.Debug("response aborted", "path", r.URL.Path, "error", scrape.err)
		}
	})
}

// scrapeWriter discards the rest of a response after a write has failed. promhttp would log the failure again for each
// metric family.
type scrapeWriter struct {
	http.ResponseWriter
	err error
}

func (w *scrapeWriter) Write(p []byte) (int, error) {
	if w.err == nil {
		_, w.err = w.ResponseWriter.Write(p)
	}
	return len(p), nil
}

// healthz is the liveness probe. It succeeds whenever the process can respond.
func (s *Server) healthz(w http.ResponseWriter, _ *http.Request) {
	if id := s.service.NodeID(); id != "" {
		w.Header().Set(nodeHeader, id)
	}
	fmt.Fprintln(w, "ok")
}

// readyz is the readiness probe. It fails if the broker is not serving or is draining. With the parameter
// in-sync, it also fails while replicas are catching up.
func (s *Server) readyz(w http.ResponseWriter, r *http.Request) {
	ready := s.ready
	if ready == nil {
		ready = s.service.Ready
	}
	err := ready()
	if err == nil && s.inSync != nil && r.URL.Query().Has("in-sync") {
		err = s.inSync(r.URL.Query().Get("in-sync"))
	}
	if err == nil && s.active != nil && !r.URL.Query().Has("in-sync") {
		err = s.active()
	}
	if s.draining.Load() {
		err = errDraining
	}
	if err != nil {
		text := err.Error()
		if s.service.RequiresLogin() {
			text = string(status.CodeOf(err)) // the caller is unauthenticated, so omit the details
		}
		http.Error(w, text, http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ready")
}
