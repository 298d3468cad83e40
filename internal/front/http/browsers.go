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

// browsers keeps web pages out that somebody else wrote. A broker listens on this host without a login, and
// any page that is open here can send it requests:
//
//   - requests that change something are refused if they come from a page of another origin,
//   - so are reads, which a page could otherwise make many of, though it cannot see the answers,
//   - and a request for clients has to name this host by a name that is known: a page whose own host name
//     leads to 127.0.0.1 could read the answers otherwise.
//
// The origins of the setting may do all of that.
type browsers struct {
	cross   *http.CrossOriginProtection
	origins []string
	hosts   []string
	// strangers: clients have to say who they are, which no page of somebody else can. The broker has any name then.
	strangers bool
}

func newBrowsers(hosts, origins []string) (*browsers, error) {
	b := &browsers{cross: http.NewCrossOriginProtection(), origins: origins}
	for _, h := range hosts {
		if strings.ContainsAny(h, "/*") || h == "" {
			return nil, status.New(status.UsageError, "http-host has %q, which is no host name such as broker-1.example.com", h)
		}
		b.hosts = append(b.hosts, strings.ToLower(hostOf(h)))
	}
	for _, o := range origins {
		u, err := url.Parse(o)
		if err != nil || u.Host == "" || o != u.Scheme+"://"+u.Host || strings.Contains(o, "*") || b.cross.AddTrustedOrigin(o) != nil {
			return nil, status.New(status.UsageError, "http-cors has %q, which is no origin such as https://console.example.com", o)
		}
	}
	b.cross.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { tell(w, r, errOrigin) }))
	return b, nil
}

var (
	errOrigin = &refusal{
		status: http.StatusForbidden, err: status.New(status.InvalidArgument, "the request comes from a web page of another origin"),
		hint: "start the broker with --http-cors ORIGIN if that page is yours",
	}
	errHost = &refusal{
		status: http.StatusForbidden, err: status.New(status.InvalidArgument, "the request names a host that this broker does not know as its own"),
		hint: "use its address, or start the broker with --http-host NAME",
	}
)

// guard lets through what no page of somebody else can have sent.
func (b *browsers) guard(next http.Handler) http.Handler {
	checked := b.cross.Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/v1/") {
			checked.ServeHTTP(w, r) // health and metrics are asked for under any name
			return
		}
		origin := r.Header.Get("Origin")
		known := origin != "" && slices.Contains(b.origins, origin)
		if len(b.origins) > 0 {
			w.Header().Add("Vary", "Origin")
		}
		if known {
			allow(w.Header(), origin)
		}
		switch {
		case !b.strangers && !b.own(r.Host):
			tell(w, r, errHost)
		case known && r.Method == http.MethodOptions:
			w.WriteHeader(http.StatusNoContent)
		case !known && foreign(r):
			tell(w, r, errOrigin)
		default:
			checked.ServeHTTP(w, r)
		}
	})
}

// allow tells a browser that a page may send all requests and read all answers.
func allow(h http.Header, origin string) {
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Methods", "GET, HEAD, POST, PUT, PATCH, DELETE")
	h.Set("Access-Control-Allow-Headers",
		"Accept, Authorization, Content-Type, Idempotency-Key, If-Match, If-None-Match, Last-Event-ID, Producer-Epoch, Producer-Id, Producer-Seq, "+
			"Stream-Closed, Stream-Expires-At, Stream-Fork-Offset, Stream-Fork-Sub-Offset, Stream-Forked-From, Stream-Seq, Stream-TTL")
	h.Set("Access-Control-Expose-Headers",
		"ETag, Location, Producer-Epoch, Producer-Expected-Seq, Producer-Received-Seq, Producer-Seq, Quire-Cursor, Quire-Duplicate-Window, "+
			"Quire-Expires, Quire-Repeated, Quire-Written, Retry-After, Stream-Closed, Stream-Cursor, Stream-Expires-At, Stream-Next-Offset, Stream-SSE-Data-Encoding, "+
			"Stream-TTL, Stream-Up-To-Date")
	h.Set("Access-Control-Max-Age", "600")
}

// foreign says whether a page of another origin sends a request in the background. A link may lead here.
func foreign(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	return (site == "cross-site" || site == "same-site") && r.Header.Get("Sec-Fetch-Mode") != "navigate"
}

// own says whether a Host header names this host. A name of the setting that begins with a dot stands for all below
// it. Nobody can make an address lead elsewhere, as a name can.
func (b *browsers) own(host string) bool {
	host = strings.ToLower(strings.TrimSuffix(hostOf(host), "."))
	known := func(name string) bool { return host == name || name[0] == '.' && strings.HasSuffix(host, name) }
	if host == "" || host == "localhost" || known(".localhost") || slices.ContainsFunc(b.hosts, known) {
		return true
	}
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil
}

// hostOf is an address without its port.
func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}
