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

// handler gives clients their routes, and everybody else those of operators.
func (s *Server) handler(metrics prometheus.Gatherer) http.Handler {
	operators := s.operators(metrics)
	// Clients' paths go around http.ServeMux, which answers one with .. or // in it by a redirect to another key.
	return s.browsers.guard(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/") {
			s.serve(w, r)
			return
		}
		if err := s.admit(r); err != nil {
			tell(w, r, err)
			return
		}
		serveIf(operators, w, r)
	}))
}

// serveIf applies the preconditions of a request to the response of an operator route.
func serveIf(h http.Handler, w http.ResponseWriter, r *http.Request) {
	p, err := parsePreconditions(r.Header)
	switch {
	case err != nil:
	case !p.present():
		h.ServeHTTP(w, r)
	default:
		a := &answer{ResponseWriter: w, control: http.NewResponseController(w), stall: WriteTimeout, conditions: &p}
		h.ServeHTTP(a, r)
		err = a.finish(nil)
	}
	if err != nil {
		tell(w, r, err)
	}
}

// operators are the routes for those who look after the broker.
func (s *Server) operators(metrics prometheus.Gatherer) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", s.healthz)
	mux.HandleFunc("GET /readyz", s.readyz)
	mux.Handle("GET /metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{
		ErrorLog:            slog.NewLogLogger(s.log.Handler(), slog.LevelError),
		ErrorHandling:       promhttp.ContinueOnError,
		MaxRequestsInFlight: 8,
	}))
	mux.Handle("/debug/pprof/", loopbackOnly(http.HandlerFunc(pprof.Index)))
	mux.Handle("/debug/pprof/cmdline", loopbackOnly(http.HandlerFunc(pprof.Cmdline)))
	mux.Handle("/debug/pprof/profile", loopbackOnly(http.HandlerFunc(pprof.Profile)))
	mux.Handle("/debug/pprof/symbol", loopbackOnly(http.HandlerFunc(pprof.Symbol)))
	mux.Handle("/debug/pprof/trace", loopbackOnly(http.HandlerFunc(pprof.Trace)))
	return mux
}

// healthz says that the process answers; a supervisor restarts it if not.
func (s *Server) healthz(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprintln(w, "ok")
}

// readyz says whether to send work here.
func (s *Server) readyz(w http.ResponseWriter, _ *http.Request) {
	ready := s.ready
	if ready == nil {
		ready = s.broker.Ready
	}
	err := ready()
	if s.draining.Load() {
		err = errDraining
	}
	if err != nil {
		text := err.Error()
		if s.logins != nil {
			text = string(status.CodeOf(err)) // whoever asks has not said who he is
		}
		http.Error(w, text, http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ready")
}
