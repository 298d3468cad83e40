package record

// TraceParent and TraceState are the headers that carry W3C Trace Context. The clients of all languages use these
// names. Queues keep the headers through delays, dead letters and redrives.
const (
	TraceParent = "traceparent"
	TraceState  = "tracestate"
)
