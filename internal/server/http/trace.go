package httpfront

import (
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/quirelog/quire/record"
)

// maxTraceStateBytes is the length of tracestate that W3C Trace Context asks intermediaries to propagate.
const maxTraceStateBytes = 512

// traceParentFormat matches a version, a trace ID, a parent ID and flags. Later versions may add fields.
var traceParentFormat = regexp.MustCompile(`^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-[0-9a-f]{2}(-[!-~]{0,200})?$`)

// copyTraceContext adds the request's W3C trace context to a record that has none. As that standard requires, an
// invalid traceparent is ignored together with its tracestate, so that tracing never makes a request fail.
func copyTraceContext(rec *record.Record, request http.Header) {
	parents := request["Traceparent"]
	hasOwn := slices.ContainsFunc(rec.Headers, func(h record.Header) bool {
		return h.Key == record.TraceParent || h.Key == record.TraceState
	})
	if len(parents) != 1 || hasOwn || !isTraceParent(parents[0]) {
		return
	}
	rec.Headers = append(rec.Headers, record.Header{Key: record.TraceParent, Value: []byte(parents[0])})
	if state := strings.Join(request["Tracestate"], ","); state != "" && len(state) <= maxTraceStateBytes {
		rec.Headers = append(rec.Headers, record.Header{Key: record.TraceState, Value: []byte(state)})
	}
}

func isTraceParent(text string) bool {
	m := traceParentFormat.FindStringSubmatch(text)
	if m == nil {
		return false
	}
	version, traceID, parentID, extra := m[1], m[2], m[3], m[4]
	return version != "ff" && (version != "00" || extra == "") && strings.Trim(traceID, "0") != "" && strings.Trim(parentID, "0") != ""
}
