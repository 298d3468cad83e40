package httpfront

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/quirelog/quire/status"
)

// browserGuard protects the broker from third-party web pages. A local broker may run without authentication,
// and any page open in a browser on the same host can send it requests. The guard therefore rejects:
//
//   - cross-origin requests that change state (CSRF),
//   - cross-origin reads, which a page could use to create load even though it cannot see the responses,
//   - API and console requests with an unknown Host header, since a page whose own host name resolves to
//     127.0.0.1 could otherwise read the responses (DNS rebinding),
//   - API responses that would be loaded as code. A stream has the content type that its writer chose, and the
//     console's content security policy trusts everything from this origin.
//
// The origins in Config.Origins are exempt from the cross-origin checks.
type browserGuard struct {
	cross   *http.CrossOriginProtection
	origins []string
	hosts   []string
	// authRequired disables the Host check, because a third-party page cannot authenticate.
	authRequired bool
}

func newBrowserGuard(hosts, origins []string) (*browserGuard, error) {
	b := &browserGuard{cross: http.NewCrossOriginProtection(), origins: origins}
	for _, h := range hosts {
		if strings.ContainsAny(h, "/*") || h == "" {
			return nil, status.New(status.UsageError, "http-host must be a host name such as broker-1.example.com, got %q", h)
		}
		b.hosts = append(b.hosts, strings.ToLower(hostOf(h)))
	}
	for _, o := range origins {
		u, err := url.Parse(o)
		if err != nil || u.Host == "" || o != u.Scheme+"://"+u.Host || strings.Contains(o, "*") || b.cross.AddTrustedOrigin(o) != nil {
			return nil, status.New(status.UsageError, "http-cors must be an origin such as https://console.example.com, got %q", o)
		}
	}
	b.cross.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { writeError(w, r, errOrigin) }))
	return b, nil
}

var (
	errOrigin = &httpError{
		status: http.StatusForbidden, err: status.New(status.InvalidArgument, "cross-origin request from an origin that is not allowed"),
		hint: "to allow this origin, start the broker with --http-cors ORIGIN",
	}
	errHost = &httpError{
		status: http.StatusForbidden, err: status.New(status.InvalidArgument, "the Host header is not an allowed host name for this broker"),
		hint: "use the broker's IP address, or start the broker with --http-host NAME",
	}
	errLoadedAsCode = &httpError{
		status: http.StatusForbidden, err: status.New(status.InvalidArgument, "API responses cannot be loaded as a script, style sheet or worker"),
		hint: "read the data with fetch",
	}
)

// guard wraps next with the cross-origin and Host checks, and answers CORS preflight requests.
func (b *browserGuard) guard(next http.Handler) http.Handler {
	checked := b.cross.Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, consolePath) && !b.authRequired && !b.isOwnHost(r.Host) {
			writeError(w, r, errHost)
			return
		}
		if !strings.HasPrefix(r.URL.Path, "/v1/") {
			checked.ServeHTTP(w, r) // health checks and metrics accept any host name
			return
		}
		origin := r.Header.Get("Origin")
		known := origin != "" && slices.Contains(b.origins, origin)
		if len(b.origins) > 0 {
			w.Header().Add("Vary", "Origin")
		}
		if known {
			setCORSHeaders(w.Header(), origin)
		}
		switch {
		case !b.authRequired && !b.isOwnHost(r.Host):
			writeError(w, r, errHost)
		case isLoadedAsCode(r):
			writeError(w, r, errLoadedAsCode)
		case known && r.Method == http.MethodOptions:
			w.WriteHeader(http.StatusNoContent)
		case !known && isCrossOriginFetch(r):
			writeError(w, r, errOrigin)
		default:
			checked.ServeHTTP(w, r)
		}
	})
}

// setCORSHeaders allows pages from origin to send any API request and read the response. It must never allow
// credentials or consoleHeader, which would let those pages use the login cookie.
func setCORSHeaders(h http.Header, origin string) {
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Methods", "GET, HEAD, POST, PUT, PATCH, DELETE")
	h.Set("Access-Control-Allow-Headers",
		"Accept, Authorization, Content-Type, Idempotency-Key, If-Match, If-None-Match, Last-Event-ID, Producer-Epoch, Producer-Id, Producer-Seq, "+
			"Stream-Closed, Stream-Expires-At, Stream-Fork-Offset, Stream-Fork-Sub-Offset, Stream-Forked-From, Stream-Seq, Stream-TTL, "+
			"Traceparent, Tracestate")
	h.Set("Access-Control-Expose-Headers",
		"ETag, Location, Producer-Epoch, Producer-Expected-Seq, Producer-Received-Seq, Producer-Seq, Quire-Cursor, Quire-Duplicate-Window, "+
			"Quire-Expires, Quire-Repeated, Quire-Written, Retry-After, Stream-Closed, Stream-Cursor, Stream-Expires-At, Stream-Next-Offset, Stream-SSE-Data-Encoding, "+
			"Stream-TTL, Stream-Up-To-Date")
	h.Set("Access-Control-Max-Age", "600")
}

// isCrossOriginFetch reports whether a page of another origin sent the request in the background. Navigation,
// such as following a link, does not count.
func isCrossOriginFetch(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	return (site == "cross-site" || site == "same-site") && r.Header.Get("Sec-Fetch-Mode") != "navigate"
}

// isLoadedAsCode reports whether a browser would execute the response, or apply it as a style sheet.
func isLoadedAsCode(r *http.Request) bool {
	switch r.Header.Get("Sec-Fetch-Dest") {
	case "script", "style", "xslt", "worker", "sharedworker", "serviceworker", "audioworklet", "paintworklet":
		return true
	}
	return false
}

// isOwnHost reports whether a Host header names this broker. A configured name that starts with a dot matches
// all subdomains. IP addresses are always accepted, because DNS rebinding does not apply to them.
func (b *browserGuard) isOwnHost(host string) bool {
	host = strings.ToLower(strings.TrimSuffix(hostOf(host), "."))
	known := func(name string) bool { return host == name || name[0] == '.' && strings.HasSuffix(host, name) }
	if host == "" || host == "localhost" || known(".localhost") || slices.ContainsFunc(b.hosts, known) {
		return true
	}
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil
}

// hostOf returns addr without its port.
func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}
