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
		return nil, &httpError{
			status: http.StatusMethodNotAllowed, err: invalid("method %s is not allowed for /%s", method, strings.Join(parts, "/")),
			hint: "allowed methods: " + strings.Join(others, ", "), allow: strings.Join(others, ", "),
		}
	}
	return nil, &httpError{
		status: http.StatusNotFound, err: invalid("route /%s not found", strings.Join(parts, "/")), hint: "see /v1/openapi.json for the available routes",
	}
}
