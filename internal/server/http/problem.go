package httpfront

import (
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"strconv"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// statuses maps error codes to HTTP statuses. Codes that are not listed map to 400.
var statuses = map[status.Code]int{
	status.Internal:           http.StatusInternalServerError,
	status.StoreFailed:        http.StatusInternalServerError,
	status.DataCorrupt:        http.StatusInternalServerError,
	status.NotSupported:       http.StatusNotImplemented,
	status.Unauthorized:       http.StatusUnauthorized,
	status.LoginNeeded:        http.StatusUnauthorized,
	status.NotPermitted:       http.StatusForbidden,
	status.TopicNotFound:      http.StatusNotFound,
	status.TenantNotFound:     http.StatusNotFound,
	status.RecordNotFound:     http.StatusNotFound,
	status.KeyNotFound:        http.StatusNotFound,
	status.ReaderNotFound:     http.StatusNotFound,
	status.DeadLetterNotFound: http.StatusNotFound,
	status.TopicExists:        http.StatusConflict,
	status.WrongTopicType:     http.StatusConflict,
	status.NoKeyIndex:         http.StatusConflict,
	status.NodeNeeded:         http.StatusConflict,
	status.NodeLost:           http.StatusConflict,
	status.TooFewZones:        http.StatusConflict,
	status.StaleReceipt:       http.StatusConflict,
	status.MemberFenced:       http.StatusConflict,
	status.ProducerFenced:     http.StatusConflict,
	status.PartialDuplicate:   http.StatusConflict,
	status.OutOfOrder:         http.StatusConflict,
	status.ConditionFailed:    http.StatusConflict,
	status.CursorTopicGone:    http.StatusGone,
	status.RecordTooLarge:     http.StatusRequestEntityTooLarge,
	status.BatchTooLarge:      http.StatusRequestEntityTooLarge,
	status.SumOverflow:        http.StatusUnprocessableEntity,
	status.Overloaded:         http.StatusTooManyRequests,
	status.LimitReached:       http.StatusTooManyRequests,
	status.Quota:              http.StatusTooManyRequests,
	status.WindowFull:         http.StatusTooManyRequests,
	status.SlowConsumer:       http.StatusTooManyRequests,
	status.Unavailable:        http.StatusServiceUnavailable,
	status.NoQuorum:           http.StatusServiceUnavailable,
	status.RangeMoved:         http.StatusServiceUnavailable,
	status.Timeout:            http.StatusGatewayTimeout,
	status.Unknown:            http.StatusGatewayTimeout,
	status.DiskFull:           http.StatusInsufficientStorage,
}

// refinements lists the errors of package api that need a different HTTP status or a more specific hint than
// the default for their error code.
var refinements = []struct {
	cause  error
	status int
	hint   string
}{
	{api.ErrReadScope, 0, "create a token that names this topic or stream, or use the Authorization header with your own token"},
	{api.ErrMemberToken, 0, "send the cursor unchanged, or omit it to join the group"},
	{api.ErrStreamNotFound, 0, "create it with PUT"},
	{api.ErrStreamHasForks, http.StatusGone, "the name can be reused after the last fork is deleted"},
	{api.ErrNotAStream, http.StatusConflict, "choose another name for the stream"},
	{api.ErrStreamTrimmed, http.StatusGone, "use offset=now to continue from the end of the stream"},
}

// hasCause reports whether err is or wraps cause itself. errors.Is would match any status error with the same code.
func hasCause(err, cause error) bool {
	if _, coded := cause.(*status.Error); !coded {
		return errors.Is(err, cause)
	}
	for err != nil && err != cause {
		err = errors.Unwrap(err)
	}
	return err != nil
}

// httpError adds HTTP-specific details to a status error. A zero status or hint defaults to the one for the
// error's code.
type httpError struct {
	status int
	err    *status.Error
	hint   string
	// allow is the Allow header of a 405 response.
	allow string
	// headers are additional response headers.
	headers map[string]string
	// extra holds additional fields of the problem document, such as the number of a rejected line.
	extra map[string]any
}

func (e *httpError) Error() string { return e.err.Error() }
func (e *httpError) Unwrap() error { return e.err }

// invalid returns a status.InvalidArgument error with a formatted message.
func invalid(format string, args ...any) *status.Error {
	return status.New(status.InvalidArgument, format, args...)
}

// problem returns the HTTP status and the RFC 9457 problem document for err. The fields come from the table of
// error codes unless the given httpError overrides them.
func problem(err error, own *httpError) (code int, body map[string]any) {
	var known *status.Error
	if !errors.As(err, &known) {
		known = status.New(status.Internal, "%w", err)
	}
	row, again := status.Lookup(known.Code), known.Retryable()
	if own.hint == "" && known.Reason == status.ReasonObjectNotFound {
		own = &httpError{status: cmp.Or(own.status, http.StatusNotFound), hint: "check the name or ID in the path", extra: own.extra}
	}
	for _, r := range refinements {
		if own.hint == "" && hasCause(err, r.cause) {
			own = &httpError{status: cmp.Or(own.status, r.status), hint: r.hint, extra: own.extra}
		}
	}
	if code = own.status; code == 0 {
		code = statuses[known.Code]
	}
	if code == 0 {
		code = http.StatusBadRequest
	}
	if known.Code == status.Quota && known.RetryAfter == 0 { // a quota that waiting does not replenish, such as storage
		code, again = http.StatusInsufficientStorage, false
	}
	hint := cmp.Or(own.hint, known.Hint())
	outcome := "none"
	if row.Outcome == status.MaybeApplied {
		outcome = "unknown"
	}
	body = map[string]any{
		"type": "/v1/errors/" + string(known.Code), "title": row.Description(), "status": code, "code": known.Code,
		"detail": known.Message, "hint": hint, "outcome": outcome, "again": again,
	}
	if known.Reason != "" {
		body["reason"] = known.Reason
	}
	for name, value := range own.extra {
		body[name] = value
	}
	return code, body
}

// writeError sends err as a problem document.
func writeError(w http.ResponseWriter, r *http.Request, err error) {
	own := &httpError{}
	_ = errors.As(err, &own)
	if r.Header.Get("If-Match")+r.Header.Get("If-None-Match") != "" && status.CodeOf(err) == status.ConditionFailed {
		own.status = http.StatusPreconditionFailed
	}
	code, body := problem(err, own)
	h := w.Header()
	if own.allow != "" {
		h.Set("Allow", own.allow)
	}
	for name, value := range own.headers {
		h.Set(name, value)
	}
	if code == http.StatusUnauthorized {
		h.Set("WWW-Authenticate", `Bearer realm="quire"`)
	}
	h.Set("Content-Type", "application/problem+json")
	h.Set("Cache-Control", "no-store")
	if (code == http.StatusTooManyRequests || code == http.StatusServiceUnavailable) && !status.IsPermanent(err) {
		h.Set("Retry-After", strconv.Itoa(max(int(math.Ceil(status.RetryAfterOf(err).Seconds())), 1)))
	}
	text, _ := json.Marshal(body) // cannot fail for these value types
	h.Set("Content-Length", strconv.Itoa(len(text)+1))
	w.WriteHeader(code)
	if r.Method != http.MethodHead {
		_, _ = w.Write(append(text, '\n')) // fails only if the client has disconnected
	}
}
