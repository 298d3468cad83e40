package httpfront

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/access"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/quota"
	"github.com/quirelog/quire/internal/readtoken"
	"github.com/quirelog/quire/status"
)

// request is a client's request on its way to the handler of its route.
type request struct {
	*http.Request
	s     *Server
	w     *answer
	route *route
	// broker and coordinator are what the client may use of them.
	broker      Broker
	coordinator Coordinator
	// tenant and meter are those of its Login.
	tenant string
	meter  quota.Meter
	// readScope and newReadToken are copied from its Login.
	readScope    *readtoken.Scope
	newReadToken func(readtoken.Scope, time.Duration) (string, time.Time, error)
	// topic is the full name of the topic that it is about, scope what that begins with where it was said.
	topic, scope string
	parts        []string
	query        url.Values
	conditions   preconditions
}

// action is what a request does.
type action string

// The actions.
const (
	reads       action = "read"
	writes      action = "write"
	administers action = "administer"
)

// serve answers a client.
func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	q := &request{
		Request: r, s: s, w: &answer{ResponseWriter: w, control: http.NewResponseController(w), stall: s.stall},
		broker: s.broker, coordinator: s.coordinator, tenant: catalog.DefaultTenant,
	}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if r.ContentLength == 0 {
		// The header's deadline would end the request while it waits for records.
		_ = q.w.control.SetReadDeadline(time.Time{})
	}
	leave, err := q.login()
	defer leave()
	if err == nil {
		err = q.begin()
	}
	if err == nil && q.meter != nil {
		err = q.checkQuota()
	}
	if err == nil {
		err = q.checkPreconditions()
	}
	if err == nil {
		err = q.w.finish(q.route.serve(q))
	}
	q.count(err)
	if err == nil {
		return
	}
	if q.w.begun {
		s.log.Debug("an answer was cut off", "path", r.URL.Path, "error", err)
		panic(http.ErrAbortHandler) // so that the client does not take it for whole
	}
	tell(q.w, r, err)
	q.drain()
}

// drain reads what is left of a body that was refused, if that is not too much. Many clients look for an answer
// only when they have sent all, and a connection that is closed before takes the answer with it.
func (q *request) drain() {
	if q.ContentLength == 0 || q.Header.Get("Expect") != "" || q.w.control.Flush() != nil {
		return
	}
	_ = q.w.control.SetReadDeadline(time.Now().Add(drainTime))
	_, _ = io.CopyN(io.Discard, q.Body, drainBytes) // whatever comes, the answer is given
}

const (
	drainTime  = 5 * time.Second
	drainBytes = 16 << 20
)

// begin finds out what the request is about.
func (q *request) begin() (err error) {
	if q.parts, err = split(q.URL.EscapedPath()); err != nil {
		return err
	}
	q.scope, q.parts = scoped(joinStreamName(q.parts))
	if q.route, err = q.s.find(q.Method, q.parts); err != nil {
		return err
	}
	if q.query, err = url.ParseQuery(q.URL.RawQuery); err != nil {
		return invalid("the query is not well formed: %w", err)
	}
	q.query.Del(accessTokenParameter) // login has used it
	if err = q.route.check(q.query); err != nil {
		return err
	}
	if name := q.part("topic"); name != "" {
		if q.topic, err = q.topicName(q.scope + name); err != nil {
			return err
		}
	}
	if q.part("stream") != "" {
		q.topic = streamTopic
	}
	if q.route.several {
		return nil
	}
	return q.permit(q.route.does, q.topic)
}

// topicName checks the name of a topic. For a client of another tenant default/default/orders is not orders.
func (q *request) topicName(name string) (string, error) {
	if name == access.AuditTopic {
		return name, nil // the broker says who may read it
	}
	parsed, err := catalog.ParseName(name)
	if q.tenant == catalog.DefaultTenant {
		name = parsed.Short()
	}
	return name, err
}

// permit is where each request says what it does to which topic, or to all if that is empty. A broker that
// stops takes no more of them.
func (q *request) permit(does action, topic string) error {
	switch {
	case q.s.draining.Load():
		return errDraining
	case q.s.local && !isLoopback(q.RemoteAddr):
		return errLocal
	case q.s.open.Load() > int64(q.s.connections):
		q.w.Header().Set("Connection", "close")
		return status.New(status.LimitReached, "the broker has %d HTTP connections, which is the most", q.s.connections)
	}
	q.s.log.Debug("request", "method", q.Method, "path", q.route.path, "does", does, "topic", topic)
	return q.checkReadScope(topic)
}

var errLocal = &refusal{
	status: http.StatusForbidden, err: status.New(status.InsecureListen, "only clients of this host may use the broker"),
	hint: "have --listen name an address that others reach as well, if the network is trusted",
}

// part is a variable of the path.
func (q *request) part(name string) string {
	for i, p := range q.route.parts {
		if p[0] == '{' && p[1:len(p)-1] == name {
			return q.parts[i]
		}
	}
	return ""
}

// waiting is the context of what waits for something to happen: it ends also when the broker stops.
func (q *request) waiting() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(q.Context())
	stop := context.AfterFunc(q.s.serving, func() { cancel(errDraining) })
	return ctx, func() { stop(); cancel(nil) }
}

// told is err, or if ctx has ended the reason for that.
func told(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// left is the error of a request whose client has gone before its answer.
func (q *request) left() error {
	return status.New(status.Canceled, "the client has left: %w", context.Cause(q.Context()))
}

// memoryWait is how long a request waits for its share of the memory.
const memoryWait = 10 * time.Second

// borrow waits until the request may take n bytes, which it gives back with the function.
func (q *request) borrow(n int64) (func(), error) {
	n = min(n, MemoryBytes)
	if !q.s.memory.TryAcquire(n) {
		ctx, cancel := context.WithTimeout(q.Context(), memoryWait)
		defer cancel()
		if q.s.memory.Acquire(ctx, n) != nil {
			return nil, status.New(status.Overloaded, "other requests have all the memory that is for them")
		}
	}
	return func() { q.s.memory.Release(n) }, nil
}

// maxCursorHeader is the longest cursor that an answer has in its header: proxies refuse long ones.
const maxCursorHeader = 2 << 10

// cursor says in the header of the answer where to go on, as its last line does.
func (q *request) cursor(cursor string) {
	if len(cursor) <= maxCursorHeader {
		q.w.Header().Set("Quire-Cursor", cursor)
	}
}

// accepts says whether the client has asked for a type of content by its name.
func (q *request) accepts(contentType string) bool {
	return strings.Contains(strings.ToLower(q.Header.Get("Accept")), contentType)
}

// answer is where an answer goes. A client that takes nothing for too long is cut off.
type answer struct {
	http.ResponseWriter
	control *http.ResponseController
	stall   time.Duration
	begun   bool
	// pace, if not nil, is called before so many bytes are written.
	pace func(n int)
	// conditions are the preconditions of a read until they are evaluated. If they fail, replacedBy is the status that
	// is sent instead of the handler's response.
	conditions *preconditions
	replacedBy int
}

// admit reports whether the handler's response, which has the given status, is sent.
func (a *answer) admit(code int) bool {
	if a.conditions != nil && code < http.StatusMultipleChoices {
		a.replacedBy = a.conditions.readStatus(a.Header().Get("ETag"))
	}
	a.conditions = nil
	return a.replacedBy == 0
}

// finish takes the result of the handler and returns the result of the request, which differs if a precondition failed.
func (a *answer) finish(err error) error {
	if err == nil {
		a.admit(http.StatusOK) // the handler may have written nothing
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

func (a *answer) WriteHeader(code int) {
	if a.admit(code) {
		a.begun = true
		a.ResponseWriter.WriteHeader(code)
	}
}

func (a *answer) Write(b []byte) (int, error) {
	if !a.admit(http.StatusOK) {
		return 0, http.ErrBodyNotAllowed // it stops a handler that streams
	}
	a.begun = true
	if a.pace != nil {
		a.pace(len(b))
	}
	_ = a.control.SetWriteDeadline(time.Now().Add(a.stall)) // a writer of a test has none
	return a.ResponseWriter.Write(b)
}
