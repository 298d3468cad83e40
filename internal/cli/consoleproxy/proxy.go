// Package consoleproxy is the local proxy of `quire console`. A browser does not trust a cluster's own certificate
// authority, so the proxy serves the console over plain HTTP on loopback, and forwards each request to a broker with TLS and
// the user's credentials.
//
// Every path begins with a random key, which keeps out other users of the host and other web pages. A cookie would not do:
// browsers send it to every port of the host. The console uses relative URLs, so it needs no knowledge of the key.
package consoleproxy

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"strings"

	"github.com/quirelog/quire/status"
)

// Config configures a Proxy.
type Config struct {
	// Brokers lists the addresses of HTTP servers as host:port, in order of preference. It must not be empty.
	Brokers []string
	// TLS is nil for brokers without TLS.
	TLS *tls.Config
	// Login returns the credentials for a request, or "" for none.
	Login func(context.Context) (string, error)
}

// Proxy is an http.Handler that forwards the console's files and the API.
type Proxy struct {
	key     string
	login   func(context.Context) (string, error)
	brokers *failover
	forward http.Handler
}

// New returns a Proxy with a new key. The caller must close it.
func New(cfg Config) *Proxy {
	p := &Proxy{key: strings.ToLower(rand.Text()), login: cfg.Login, brokers: newFailover(cfg.Brokers, cfg.TLS)}
	p.forward = &httputil.ReverseProxy{
		Rewrite:       func(r *httputil.ProxyRequest) { r.Out.Host, r.Out.URL.RawQuery = "", r.In.URL.RawQuery },
		Transport:     p.brokers,
		FlushInterval: -1, // events must not wait in a buffer
		ErrorLog:      slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			writeProblem(w, http.StatusServiceUnavailable, status.Unavailable, mayHaveBeenApplied(r, err), fmt.Sprint("no broker has responded: ", err))
		},
	}
	return p
}

// Path returns the path of the console, which contains the key.
func (p *Proxy) Path() string { return "/" + p.key + "/console/" }

// Close closes the idle connections to the brokers.
func (p *Proxy) Close() { p.brokers.transport.CloseIdleConnections() }

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Referrer-Policy", "no-referrer")
	key, rest, _ := strings.Cut(strings.TrimPrefix(r.URL.EscapedPath(), "/"), "/")
	site := r.Header.Get("Sec-Fetch-Site")
	switch isAPI := strings.HasPrefix(rest, "v1/"); {
	case subtle.ConstantTimeCompare([]byte(key), []byte(p.key)) != 1:
		writeProblem(w, http.StatusForbidden, status.NotPermitted, false, "open the link that `quire console` has printed; it changes with each start")
	case isAPI && (site == "cross-site" || site == "same-site"):
		writeProblem(w, http.StatusForbidden, status.NotPermitted, false, "other web pages cannot use this proxy")
	case !isAPI && !strings.HasPrefix(rest, "console"):
		writeProblem(w, http.StatusNotFound, status.InvalidArgument, false, "this proxy serves only the console and the API")
	default:
		login, err := p.login(r.Context())
		if err != nil {
			writeProblem(w, http.StatusServiceUnavailable, status.Unavailable, false, err.Error())
			return
		}
		r = r.Clone(r.Context())
		for _, name := range []string{"Authorization", "Cookie", "Origin", "Referer"} { // these headers are meant for the proxy, not the broker
			r.Header.Del(name)
		}
		if login != "" && isAPI {
			r.Header.Set("Authorization", "Bearer "+login)
		}
		http.StripPrefix("/"+p.key, p.forward).ServeHTTP(w, r)
	}
}

// writeProblem sends an error response in the same JSON format that a broker uses.
func writeProblem(w http.ResponseWriter, httpStatus int, code status.Code, ambiguous bool, detail string) {
	row, outcome := status.Lookup(code), "none"
	if ambiguous {
		outcome = "unknown"
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(httpStatus)
	_ = json.NewEncoder(w).Encode(map[string]any{ // fails only if the browser has disconnected
		"type": "/v1/errors/" + string(code), "title": row.Description(), "status": httpStatus, "code": code,
		"detail": detail, "hint": row.Remedy(), "outcome": outcome, "again": row.Retryable && !ambiguous,
	})
}
