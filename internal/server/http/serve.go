package httpfront

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// request holds the state of one API request. Route handlers are its methods.
type request struct {
	*http.Request
	s     *Server
	w     *responseWriter
	route *route
	// session is the client's session. It is nil for requests to the login endpoint itself, if the broker
	// requires a login.
	session *api.Session
	// topic is the name of the request's topic, including scope. scope is the "tenant/namespace/" given in the
	// path, or empty.
	topic, scope string
	parts        []string
	query        url.Values
	conditions   preconditions
}

// action is the kind of access that a route needs.
type action string

const (
	reads       action = "read"
	writes      action = "write"
	administers action = "administer"
)

// serve handles an API request: it authenticates and routes the request, checks quotas and preconditions, and
// runs the handler.
func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	q := &request{Request: r, s: s, w: s.newResponseWriter(w, s.stall)}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if s.draining.Load() {
		w.Header().Set("Connection", "close") // the client's next connection can go to another node
	}
	if r.ContentLength == 0 {
		// Clear the header read deadline, which would otherwise cancel a request that waits for records.
		_ = q.w.control.SetReadDeadline(time.Time{})
	}
	err := q.checkCluster()
	if err == nil {
		err = q.checkNode()
	}
	if err == nil {
		var leave func()
		leave, err = q.login()
		defer leave()
	}
	if err == nil {
		err = q.resolve()
	}
	if err == nil {
		err = q.admit()
	}
	if err == nil {
		err = q.checkPreconditions()
	}
	if err == nil {
		q.nameCoordinator()
		err = q.w.finish(q.route.serve(q))
	}
	if status.CodeOf(err) == status.Canceled && q.Context().Err() == nil && !q.w.started {
		// The client is still waiting, so a deadline inside the broker has passed, and a retry may succeed.
		err = status.New(status.Timeout, "%w", err)
	}
	q.count(err)
	if err == nil {
		return
	}
	if q.w.started {
		s.log.Debug("response aborted", "path", r.URL.Path, "error", err)
		panic(http.ErrAbortHandler) // abort, so that the client does not mistake the response for a complete one
	}
	if s.service.OutOfService() {
		w.Header().Set("Connection", "close")
	}
	writeError(q.w, r, err)
	q.drain()
}

// drain discards the rest of a rejected request's body, up to drainBytes and drainTimeout. Many clients read
// the response only after sending the whole body, and would lose it if the connection were closed earlier.
func (q *request) drain() {
	if q.ContentLength == 0 || q.Header.Get("Expect") != "" || q.w.control.Flush() != nil {
		return
	}
	_ = q.w.control.SetReadDeadline(time.Now().Add(drainTimeout))
	_, _ = io.CopyN(io.Discard, q.Body, drainBytes) // the response has already been sent
}

const (
	drainTimeout = 5 * time.Second
	drainBytes   = 16 << 20
)

// resolve finds the request's route and topic, validates its query parameters, and applies the server's own
// access checks.
func (q *request) resolve() (err error) {
	if q.parts, err = split(q.URL.EscapedPath()); err != nil {
		return err
	}
	if q.query, err = url.ParseQuery(q.URL.RawQuery); err != nil {
		return invalid("invalid query string: %w", err)
	}
	if err = fillSegments(q.parts, q.query[segmentParameter]); err != nil {
		return err
	}
	q.query.Del(segmentParameter)
	q.scope, q.parts = cutScope(joinStreamName(q.parts))
	if q.route, err = q.s.find(q.Method, q.parts); err != nil {
		return err
	}
	// Remove the access token from the query. Authentication has already used it, and the route would reject it
	// as an unknown parameter.
	q.query.Del(accessTokenParameter)
	if err = q.route.check(q.query); err != nil {
		return err
	}
	if name := q.pathValue("topic"); name != "" {
		if q.topic, err = q.session.TopicName(q.scope + name); err != nil {
			return err
		}
	}
	if q.pathValue("stream") != "" {
		q.topic = api.StreamTopic
	}
	return q.permit()
}

// lookup returns the type and settings of the request's topic, on which the request needs the permission p.
func (q *request) lookup(p api.Permission) (api.TopicInfo, error) {
	return q.session.Lookup(q.Context(), p, q.topic)
}

// permit applies the checks that are specific to the HTTP server: whether only local clients are allowed,
// whether the connection limit is exceeded, and whether the route accepts a read token.
func (q *request) permit() error {
	switch excess := eventloop.Excess(connOf(q.Request)); {
	case q.s.local && !isLoopback(q.RemoteAddr):
		return errLocal
	case q.s.open.Load() > int64(q.s.connections):
		q.w.Header().Set("Connection", "close")
		return status.New(status.LimitReached, "the broker has reached its limit of %d HTTP connections", q.s.connections)
	case excess != nil:
		q.w.Header().Set("Connection", "close")
		return excess
	case q.session != nil && q.session.UsesReadToken() && !q.route.takesReadToken():
		return q.session.RefuseReadToken(q.topic)
	}
	q.s.log.Debug("request", "method", q.Method, "path", q.route.path, "does", q.route.access, "topic", q.topic)
	return nil
}

var errLocal = &httpError{
	status: http.StatusForbidden, err: status.New(status.InsecureListen, "this broker accepts only loopback clients"),
	hint: "to allow remote clients on a trusted network, also set --listen to a non-loopback address",
}

// pathValue returns the value of a path variable, or "" if the route has no such variable.
func (q *request) pathValue(name string) string {
	for i, p := range q.route.parts {
		if p[0] == '{' && p[1:len(p)-1] == name {
			return q.parts[i]
		}
	}
	return ""
}

// waitContext returns a context for long polls and streams. It is canceled with the request, and also when the
// server drains.
func (q *request) waitContext() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(q.Context())
	stop := context.AfterFunc(q.s.serving, func() { cancel(errDraining) })
	return ctx, func() { stop(); cancel(nil) }
}

// causeIfDone returns err, or the context's cause if err is not nil and ctx is done.
func causeIfDone(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// clientGoneError returns the error for a request whose client disconnected before the response.
func (q *request) clientGoneError() error {
	return status.New(status.Canceled, "the client disconnected: %w", context.Cause(q.Context()))
}

// maxCursorHeader is the length of the longest cursor that is sent in a header. Proxies reject long headers.
const maxCursorHeader = 2 << 10

// setCursorHeader repeats the cursor of the response's last line in the Quire-Cursor header, unless it is too
// long.
func (q *request) setCursorHeader(cursor string) {
	if len(cursor) <= maxCursorHeader {
		q.w.Header().Set("Quire-Cursor", cursor)
	}
}

// accepts reports whether the Accept header names contentType explicitly. Wildcards do not count.
func (q *request) accepts(contentType string) bool {
	return strings.Contains(strings.ToLower(q.Header.Get("Accept")), contentType)
}

// responseWriter wraps an http.ResponseWriter with a deadline for each write and the evaluation of preconditions.
type responseWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	stall   stallGuard
	started bool
	// conditions holds the preconditions of a read, and is cleared once they are evaluated. If they fail,
	// replacedBy is the status that is sent instead of the handler's response.
	conditions *preconditions
	replacedBy int
}

// newResponseWriter returns a writer that fails if the client reads nothing for the given time.
func (s *Server) newResponseWriter(w http.ResponseWriter, stall time.Duration) *responseWriter {
	control := http.NewResponseController(w)
	return &responseWriter{ResponseWriter: w, control: control, stall: stallGuard{s: s, control: control, timeout: stall}}
}

// admit evaluates the preconditions once the handler's status code is known, and reports whether the handler's
// response should be sent.
func (a *responseWriter) admit(code int) bool {
	if a.conditions != nil && code < http.StatusMultipleChoices {
		a.replacedBy = a.conditions.readStatus(a.Header().Get("ETag"))
	}
	a.conditions = nil
	return a.replacedBy == 0
}

// finish takes the handler's error and returns the final error of the request. They differ if an If-Match or
// If-None-Match header has replaced the response with 304 or 412.
func (a *responseWriter) finish(err error) error {
	if err == nil {
		// Evaluate the preconditions even if the handler wrote no response.
		a.admit(http.StatusOK)
	}
	a.conditions = nil
	switch code := a.replacedBy; code {
	case http.StatusNotModified:
		a.ResponseWriter.WriteHeader(code)
		return nil
	case http.StatusPreconditionFailed:
		a.replacedBy = 0
		a.Header().Del("Content-Encoding")
		return preconditionFailed()
	}
	return err
}

func (a *responseWriter) WriteHeader(code int) {
	if a.admit(code) {
		a.started = true
		a.ResponseWriter.WriteHeader(code)
	}
}

func (a *responseWriter) Write(b []byte) (int, error) {
	if !a.admit(http.StatusOK) {
		// The response was replaced with 304 or 412 because of a conditional header. Return an error so that a
		// streaming handler stops.
		return 0, http.ErrBodyNotAllowed
	}
	a.started = true
	for written := 0; ; {
		a.stall.beginWrite()
		n, err := a.ResponseWriter.Write(b[written:min(written+maxWriteBytes, len(b))])
		a.stall.endWrite()
		if written += n; err != nil || written == len(b) {
			return written, err
		}
	}
}

// flush sends the buffered part of the response to the client.
func (a *responseWriter) flush() error {
	a.stall.beginWrite()
	defer a.stall.endWrite()
	return a.control.Flush()
}
