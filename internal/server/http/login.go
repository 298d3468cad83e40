package httpfront

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/auth/readtoken"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// Login is the session of an authenticated client for one request.
type Login struct {
	// Broker and Coordinator are restricted to the client's permissions.
	Broker      Broker
	Coordinator Coordinator
	// Tenant is the tenant in which the client's short topic names are resolved. Meter enforces the client's
	// quotas.
	Tenant string
	Meter  quota.Meter
	// Monitor allows reading the metrics. Admin allows everything.
	Monitor, Admin bool
	// ReadScope is set if the client logged in with a read token.
	ReadScope *readtoken.Scope
	// NewReadToken issues a read token on behalf of the client, and returns it with its expiry.
	NewReadToken func(readtoken.Scope, time.Duration) (string, time.Time, error)
	// Over is done when the client's permissions change or are revoked.
	Over context.Context
	// Done is called when the request has ended.
	Done func()
}

var (
	errPermissionsChanged = status.New(status.Unavailable, "the client's permissions have changed")
	errPlain              = &httpError{
		status: http.StatusBadRequest, err: status.New(status.LoginNeeded, "plain HTTP request sent to an HTTPS port"),
		hint: "use an https:// URL and trust the CA certificate from `quire access ca`. If the request contained a token, revoke it",
	}
	errOperator = status.New(status.NotPermitted, "this endpoint requires the monitor or admin role")
)

// login authenticates the request and restricts q to the client's permissions. The request's context is
// canceled if they change. The caller must call the returned function when the request ends.
func (q *request) login() (leave func(), err error) {
	if q.s.logins == nil {
		return func() {}, nil
	}
	l, err := q.s.authenticate(q.Request)
	if err != nil {
		return func() {}, err
	}
	q.broker, q.coordinator, q.tenant, q.meter = l.Broker, l.Coordinator, l.Tenant, l.Meter
	if q.readScope, q.newReadToken = l.ReadScope, l.NewReadToken; q.readScope != nil {
		q.w.Header().Set("Referrer-Policy", "no-referrer") // the URL may contain the token
	}
	ctx, cancel := context.WithCancelCause(q.Context())
	stop := context.AfterFunc(l.Over, func() { cancel(errPermissionsChanged) })
	q.Request = q.WithContext(ctx)
	q.Body = sessionBody{q.Body, l.Over}
	return func() {
		stop()
		cancel(nil)
		l.Done()
	}, nil
}

// sessionBody is a request body that fails once the session has ended. Permissions are checked against the snapshot
// taken at login, so without it a client could hold a body open and complete the write after its revocation.
type sessionBody struct {
	io.ReadCloser
	over context.Context
}

func (b sessionBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.over.Err() != nil {
		return 0, errPermissionsChanged
	}
	return n, err
}

// authenticate verifies the request's credentials: a read token, an Authorization header or a TLS client
// certificate.
func (s *Server) authenticate(r *http.Request) (Login, error) {
	if s.tls != nil && r.TLS == nil {
		return Login{}, errPlain
	}
	claim := tlsconf.Credentials{Login: loginOf(r.Header), Names: tlsconf.Names(r.TLS), From: r.RemoteAddr}
	token, err := readTokenOf(r, claim.Login)
	if err != nil {
		return Login{}, err
	}
	if token != "" {
		claim = tlsconf.Credentials{ReadToken: token, From: r.RemoteAddr}
	}
	l, err := s.logins(claim)
	if nc, ok := r.Context().Value(connKey{}).(net.Conn); ok && err == nil {
		tlsconf.MarkAuthenticated(nc)
	}
	return l, err
}

// connKey is the context key of a request's net.Conn.
type connKey struct{}

// loginOf returns the credentials in the Authorization header as NAME.TOKEN. It accepts a bearer token, or
// basic authentication with the name as the user and the token as the password.
func loginOf(h http.Header) string {
	said := h.Get("Authorization")
	if scheme, login, ok := strings.Cut(said, " "); ok && strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(login)
	}
	if name, token, ok := (&http.Request{Header: h}).BasicAuth(); ok {
		return name + "." + token
	}
	return said
}

// authorizeOperator checks access to the operator routes. Health checks are public, profiles require the admin
// role, and the rest requires the monitor or admin role.
func (s *Server) authorizeOperator(r *http.Request) error {
	if s.logins == nil || r.URL.Path == "/healthz" || r.URL.Path == "/readyz" {
		return nil
	}
	l, err := s.authenticate(r)
	if err != nil {
		return err
	}
	l.Done()
	if l.Admin || l.Monitor && !strings.HasPrefix(r.URL.Path, "/debug/") {
		return nil
	}
	return errOperator
}
