package httpfront

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// A path is cut before its escapes are read, so that a key may have any bytes: %2F is one of them, / is not.
// Literal dots and empty parts are refused, since browsers and proxies take them out: a request about the key
// ".." would become one about its topic on the way.

// split gives the parts of an escaped path.
func split(escaped string) ([]string, error) {
	parts := strings.Split(strings.TrimPrefix(escaped, "/"), "/")
	for i, part := range parts {
		if part == "" || part == "." || part == ".." {
			return nil, &refusal{
				err:  invalid("the path has an empty part, or . or .. as one, which proxies take out"),
				hint: "name such a key with ?key= instead, or with ?key64= and its base64",
			}
		}
		text, err := url.PathUnescape(part)
		if err != nil {
			return nil, invalid("the path has %q, whose escapes are not right", part)
		}
		parts[i] = text
	}
	return parts, nil
}

// joinStreamName makes the rest of a path under /v1/stream/ one part, because a stream name may contain slashes. Durable
// Streams reserves __ds/ for subscriptions, which must not be mistaken for streams.
func joinStreamName(parts []string) []string {
	if len(parts) <= 3 || parts[1] != "stream" || parts[2] == "__ds" {
		return parts
	}
	return []string{parts[0], parts[1], strings.Join(parts[2:], "/")}
}

// scoped takes the tenant and the namespace off a path: /v1/tenants/T/namespaces/N/topics/… is /v1/topics/… there.
func scoped(parts []string) (scope string, rest []string) {
	if len(parts) < 6 || parts[1] != "tenants" || parts[3] != "namespaces" || parts[5] != "topics" {
		return "", parts
	}
	return parts[2] + "/" + parts[4] + "/", append([]string{parts[0]}, parts[5:]...)
}

// matches says whether a path is one of the route, whose variables stand in braces.
func (r *route) matches(parts []string) bool {
	return slices.EqualFunc(r.parts, parts, func(own, part string) bool { return own[0] == '{' || own == part })
}

// find gives the route of a request.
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
		return nil, &refusal{
			status: http.StatusMethodNotAllowed, err: invalid("there is no %s of /%s", method, strings.Join(parts, "/")),
			hint: "it has " + strings.Join(others, ", "), allow: strings.Join(others, ", "),
		}
	}
	return nil, &refusal{
		status: http.StatusNotFound, err: invalid("there is no route /%s", strings.Join(parts, "/")), hint: "see /v1/openapi.json for those that there are",
	}
}
