package httpfront

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// A path is split before it is unescaped, so a key can contain any byte, including a slash written as %2F.
// Empty segments and the literal segments "." and ".." are rejected because browsers and proxies normalize them
// away: a request for the key ".." would turn into a request for its topic.

// split splits an escaped path into unescaped segments.
func split(escaped string) ([]string, error) {
	parts := strings.Split(strings.TrimPrefix(escaped, "/"), "/")
	for i, part := range parts {
		if part == "" || part == "." || part == ".." {
			return nil, &httpError{
				err:  invalid(`path must not contain an empty, "." or ".." segment, because proxies remove them`),
				hint: "pass such a key in ?key=, or base64-encoded in ?key64=",
			}
		}
		text, err := url.PathUnescape(part)
		if err != nil {
			return nil, invalid("invalid percent-encoding in path segment %q", part)
		}
		parts[i] = text
	}
	return parts, nil
}

// A reverse proxy that rewrites a path may decode %2F, as nginx does when it removes a prefix. It leaves the query
// alone, so a client can write segmentPlaceholder in the path and pass the segment's value in segmentParameter.
const (
	segmentPlaceholder = "-"
	segmentParameter   = "segment"
)

// fillSegments replaces the placeholders in parts with values, in order. Without values, a placeholder is an ordinary
// name.
func fillSegments(parts, values []string) error {
	if len(values) == 0 || len(parts) > 1 && parts[1] == "stream" { // Durable Streams must ignore unknown parameters
		return nil
	}
	var placeholders []int
	for i, part := range parts {
		if part == segmentPlaceholder {
			placeholders = append(placeholders, i)
		}
	}
	if len(placeholders) != len(values) || slices.Contains(values, "") {
		return invalid("each path segment %q needs one non-empty query parameter %q, got %d for %d",
			segmentPlaceholder, segmentParameter, len(values), len(placeholders))
	}
	for n, i := range placeholders {
		parts[i] = values[n]
	}
	return nil
}

// slashHint returns advice for a path that matches no route, if a slash in a key or name may be the reason.
func slashHint(parts []string) string {
	switch {
	case len(parts) > 5 && parts[1] == "topics" && parts[3] == "keys":
		return "write a slash in a key as %2F, or pass the key in ?key=; "
	case len(parts) > 3 && (parts[1] == "topics" || parts[1] == "access"):
		return "write a slash in a name as %2F; "
	}
	return ""
}

// joinStreamName joins all path segments after /v1/stream/ into one, because a stream name may contain slashes.
// The Durable Streams protocol reserves the prefix __ds/ for subscriptions, so those paths must not be mistaken
// for streams.
func joinStreamName(parts []string) []string {
	if len(parts) <= 3 || parts[1] != "stream" || parts[2] == "__ds" {
		return parts
	}
	return []string{parts[0], parts[1], strings.Join(parts[2:], "/")}
}

// cutScope rewrites /v1/tenants/T/namespaces/N/topics/… to /v1/topics/… and returns the scope "T/N/". Other
// paths have an empty scope.
func cutScope(parts []string) (scope string, rest []string) {
	if len(parts) < 6 || parts[1] != "tenants" || parts[3] != "namespaces" || parts[5] != "topics" {
		return "", parts
	}
	return parts[2] + "/" + parts[4] + "/", append([]string{parts[0]}, parts[5:]...)
}

// matches reports whether the path segments match the route's pattern, in which a segment in braces matches
// anything.
func (r *route) matches(parts []string) bool {
	return slices.EqualFunc(r.parts, parts, func(own, part string) bool { return own[0] == '{' || own == part })
}

// find returns the route for a method and path, or an error with status 404 or 405. HEAD uses the GET route.
func (s *Server) find(method string, parts []string) (*route, error) {
	if method == http.MethodHead {
		method = http.MethodGet
	}
	var others []string
	for i := range s.routes {
		r := &s.routes[i]
		switch {
		case !r.matches(parts):
		case r.method == method:
			return r, nil
		default:
			others = append(others, r.method)
		}
	}
	if len(others) > 0 {
		hint := "allowed methods: " + strings.Join(others, ", ")
		if len(parts) > 5 && parts[3] == "keys" { // the key may end in /add or /touch
			hint = slashHint(parts) + hint
		}
		return nil, &httpError{
			status: http.StatusMethodNotAllowed, err: invalid("method %s is not allowed for /%s", method, strings.Join(parts, "/")),
			hint: hint, allow: strings.Join(others, ", "),
		}
	}
	return nil, &httpError{
		status: http.StatusNotFound, err: invalid("route /%s not found", strings.Join(parts, "/")),
		hint: slashHint(parts) + "see /v1/openapi.json for the available routes",
	}
}
