package httpfront

import (
	"encoding/json"
	"io"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// A browser attaches a cookie to requests that other pages cause, so the login cookie counts only together with
// consoleHeader. A page of another origin cannot send that header, because CORS never allows it.
const (
	consoleHeader = "Quire-Console"
	loginPath     = "/v1/login"
)

func isFromConsole(r *http.Request) bool { return r.Header.Get(consoleHeader) == "1" }

var (
	errNotFromConsole = &httpError{
		status: http.StatusForbidden, err: invalid("%s requires the header %s: 1", loginPath, consoleHeader),
		hint: "programs need no cookie: send the token in the Authorization header of each request",
	}
	errNotLoggedIn = &httpError{err: status.New(status.LoginNeeded, "authentication required"), hint: "log in with a token"}
)

func loginRoutes() []route {
	return []route{
		{
			method: http.MethodGet, path: "/v1/whoami", access: reads, serve: (*request).whoami, responseBodies: []any{view.Whoami{}},
			summary: "Describe the client's identity and permissions",
			query:   []param{{name: "topic", description: "a topic to check the permissions on; repeat for up to 100 topics", repeatable: true}},
		},
		{
			method: http.MethodPost, path: loginPath, access: reads, serve: (*request).logIn,
			requestBodies: []any{loginRequest{}}, responseBodies: []any{view.Whoami{}},
			summary: "Exchange a token for the console's login cookie; requires the header Quire-Console: 1",
		},
		{
			method: http.MethodDelete, path: loginPath, access: reads, serve: (*request).logOut,
			summary: "Remove the login cookie from the browser; requires the header Quire-Console: 1",
		},
	}
}

func (q *request) whoami() error {
	m, err := q.session.Whoami(q.query["topic"])
	if err != nil {
		return err
	}
	q.w.Header().Set("Cache-Control", "no-store")
	return q.writeJSON(view.WhoamiOf(m))
}

// loginRequest is the body of POST /v1/login.
type loginRequest struct {
	Token string `json:"token"`
}

// maxLoginBytes limits the body of a login, which is read before the client is authenticated.
const maxLoginBytes = MaxHeaderBytes

// logIn authenticates the token in the body and sets the login cookie.
func (q *request) logIn() error {
	if !isFromConsole(q.Request) {
		return errNotFromConsole
	}
	if !q.s.service.RequiresLogin() {
		return q.whoami()
	}
	if q.s.tls != nil && q.TLS == nil {
		return errPlain
	}
	var req loginRequest
	// Do not return the decoding error, because it could quote the token.
	if json.NewDecoder(io.LimitReader(q.Body, maxLoginBytes)).Decode(&req) != nil {
		return invalid(`the body must be {"token":"NAME.TOKEN"}, of at most %d bytes`, maxLoginBytes)
	}
	login := strings.TrimSpace(req.Token)
	// Also accept the whole credential URL that `quire access create` prints.
	if strings.HasPrefix(login, tlsconf.Scheme) {
		u, err := tlsconf.ParseURL(login)
		if err != nil {
			return err
		}
		login = u.Login
	}
	session, err := q.s.service.Login(tlsconf.Credentials{Login: login, Names: tlsconf.Names(q.TLS), From: q.RemoteAddr})
	if err != nil {
		q.w.Header().Set("Connection", "close")
		return err
	}
	defer session.Close()
	value, expires, err := session.NewCookie()
	if err != nil {
		return err
	}
	m, err := session.Whoami(nil)
	if err != nil {
		return err
	}
	m.Method, m.ExpiresUs = "cookie", expires.UnixMicro()
	q.s.setCookie(q.w, value, max(int(math.Ceil(time.Until(expires).Seconds())), 1))
	return q.writeJSON(view.WhoamiOf(m))
}

func (q *request) logOut() error {
	if !isFromConsole(q.Request) {
		return errNotFromConsole
	}
	q.s.removeCookie(q.w)
	return q.noContent(nil)
}

// cookieOf returns the login cookie of a request from the console, or "".
func (s *Server) cookieOf(r *http.Request) string {
	if !isFromConsole(r) {
		return ""
	}
	c, err := r.Cookie(s.service.CookieName())
	if err != nil {
		return ""
	}
	return c.Value
}

func (s *Server) setCookie(w http.ResponseWriter, value string, seconds int) {
	w.Header().Set("Cache-Control", "no-store")
	if name := s.service.CookieName(); name != "" {
		http.SetCookie(w, &http.Cookie{
			Name: name, Value: value, Path: "/", MaxAge: seconds, Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		})
	}
}

func (s *Server) removeCookie(w http.ResponseWriter) { s.setCookie(w, "", -1) }
