package httpfront

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

var errPlain = &httpError{
	status: http.StatusBadRequest, err: status.New(status.LoginNeeded, "plain HTTP request sent to an HTTPS port"),
	hint: "use an https:// URL and trust the CA certificate from `quire access ca`. If the request contained a token, revoke it",
}

// login sets the session of the request. The request's context is canceled if the client's permissions change. The
// caller must call the returned function when the request ends.
func (q *request) login() (leave func(), err error) {
	if !q.s.service.RequiresLogin() {
		q.session, err = q.s.openSession(q.Request, tlsconf.Credentials{})
		return func() {}, err
	}
	// The login route's handlers need no session.
	if q.URL.EscapedPath() == loginPath {
		return func() {}, nil
	}
	session, err := q.s.authenticate(q.w, q.Request)
	if err != nil {
		return func() {}, err
	}
	if q.session = session; session.UsesReadToken() {
		q.w.Header().Set("Referrer-Policy", "no-referrer") // the URL may contain the token
	}
	ctx, cancel := context.WithCancelCause(q.Context())
	stop := context.AfterFunc(session.Over(), func() { cancel(api.ErrSessionOver) })
	q.Request = q.WithContext(ctx)
	q.Body = sessionBody{q.Body, session.Over()}
	return func() {
		stop()
		cancel(nil)
		q.s.endSession(q.Request, session)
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
		return 0, api.ErrSessionOver
	}
	return n, err
}

// authenticate logs in with the request's credentials: a read token, an Authorization header, the console's cookie
// or a TLS client certificate. The caller must pass the session to endSession.
func (s *Server) authenticate(w http.ResponseWriter, r *http.Request) (*api.Session, error) {
	if s.tls != nil && r.TLS == nil {
		return nil, errPlain
	}
	claim := tlsconf.Credentials{Login: loginOf(r.Header), Names: tlsconf.Names(r.TLS), From: r.RemoteAddr}
	token, err := readTokenOf(r, claim.Login)
	if err != nil {
		return nil, err
	}
	if token != "" {
		claim = tlsconf.Credentials{ReadToken: token, From: r.RemoteAddr}
	}
	if token == "" && isFromConsole(r) {
		claim.Login, claim.Cookie = consoleCredentials(r.Header, s.cookieOf(r))
		// The console sends requests without credentials to find out whether it must show its login form.
		// Reject those without counting them as failed logins.
		if claim.Login == "" && claim.Cookie == "" && len(claim.Names) == 0 {
			return nil, errNotLoggedIn
		}
	}
	nc := connOf(r)
	s.closeIdleSession(nc)
	session, err := s.openSession(r, claim)
	if claim.Cookie != "" && status.CodeOf(err) == status.LoginNeeded {
		s.removeCookie(w)
	}
	if err != nil {
		// Close the connection after a failed login, because it would not count against any client's connection
		// quota.
		w.Header().Set("Connection", "close")
	} else if nc != nil {
		tlsconf.MarkAuthenticated(nc)
	}
	return session, err
}

// consoleCredentials chooses between the Authorization header and the cookie of a request from the console, and returns
// at most one of them.
//
// The page never sends that header, so it comes from a proxy, or from the browser on behalf of one. It often holds the
// proxy's own password, which must neither hide the cookie nor count as a failed login. A Quire token is meant for the
// broker. Any other bearer token may be one of the identity provider, and is tried unless the user has logged in.
func consoleCredentials(h http.Header, sent string) (login, cookie string) {
	login = loginOf(h)
	scheme, _, _ := strings.Cut(h.Get("Authorization"), " ")
	if api.HasToken(login) || sent == "" && strings.EqualFold(scheme, "Bearer") {
		return login, ""
	}
	return "", sent
}

// endSession releases a request's session. If the client has a quota, the session stays open until the
// connection logs in again or closes, so that an idle connection still counts against the client's connection
// limit.
func (s *Server) endSession(r *http.Request, session *api.Session) {
	nc := connOf(r)
	if nc == nil || r.Close || r.ProtoMajor != 1 || !session.HasQuota() {
		session.Close()
		return
	}
	s.idleSessions.Store(nc, session)
}

func (s *Server) closeIdleSession(nc net.Conn) {
	if session, ok := s.idleSessions.LoadAndDelete(nc); ok {
		session.(*api.Session).Close()
	}
}

// connKey is the context key of a request's net.Conn.
type connKey struct{}

// connOf returns the connection of a request, or nil if it did not arrive through Serve.
func connOf(r *http.Request) net.Conn {
	nc, _ := r.Context().Value(connKey{}).(net.Conn)
	return nc
}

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
func (s *Server) authorizeOperator(w http.ResponseWriter, r *http.Request) error {
	if !s.service.RequiresLogin() || r.URL.Path == "/healthz" || r.URL.Path == "/readyz" {
		return nil
	}
	session, err := s.authenticate(w, r)
	if err != nil {
		return err
	}
	defer s.endSession(r, session)
	if strings.HasPrefix(r.URL.Path, "/debug/") {
		return session.Authorize(api.MayAdminister, "")
	}
	return session.Authorize(api.MayMonitor, "")
}
