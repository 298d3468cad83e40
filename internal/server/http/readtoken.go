package httpfront

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/auth/readtoken"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// accessTokenParameter carries a read token in the query, as in RFC 6750.
const accessTokenParameter = "access_token"

var errTokenInURL = &httpError{
	err:  status.New(status.LoginNeeded, "access_token accepts only a read token, because URLs end up in logs and browser histories"),
	hint: "create one with POST /v1/read-tokens. If the URL contained another token, revoke that token",
}

// readTokenOf returns the read token of a request, from its query or its Authorization header, or "" if it has none.
func readTokenOf(r *http.Request, login string) (string, error) {
	if strings.Contains(r.URL.RawQuery, accessTokenParameter) { // most requests need not parse the query twice
		if token := r.URL.Query().Get(accessTokenParameter); token != "" {
			if !isReadToken(token) {
				return "", errTokenInURL
			}
			return token, nil
		}
	}
	if isReadToken(login) {
		return login, nil
	}
	return "", nil
}

// isReadToken reports whether text is a read token, and not the NAME.TOKEN of an identity whose name has the
// same prefix.
func isReadToken(text string) bool {
	return strings.HasPrefix(text, readtoken.Prefix) && !strings.Contains(text, ".")
}

// takesReadToken reports whether the route reads records, keys or a stream.
func (r *route) takesReadToken() bool {
	paths := []string{topicPath + "/records", keysPath, keysPath + "/{key}", "/v1/events", streamPath + "{stream}"}
	return r.method == http.MethodGet && slices.Contains(paths, r.path)
}

// checkReadScope rejects a request that its read token does not cover.
func (q *request) checkReadScope(topic string) error {
	if q.readScope == nil || q.route.takesReadToken() && q.readScope.Allows(q.scopeName(topic), q.pathValue("stream")) {
		return nil
	}
	return &httpError{
		err:  status.New(status.NotPermitted, "a read token allows only reading the records and keys of its topics, and its streams"),
		hint: "create a token that names this topic or stream, or use the Authorization header with your own token",
	}
}

// scopeName returns the canonical name of a topic in a read scope. Topics in the default namespace of the
// client's tenant have their short name.
func (q *request) scopeName(topic string) string {
	return strings.TrimPrefix(topic, q.tenant+"/"+catalog.DefaultNamespace+"/")
}

// readTokenRequest is the body of POST /v1/read-tokens.
type readTokenRequest struct {
	readtoken.Scope
	TTL string `json:"ttl,omitempty"`
}

type readTokenResponse struct {
	Token   string `json:"token"`
	Expires string `json:"expires"`
}

// createReadToken returns a read token. A broker without logins needs none and returns an empty one, so that the same
// page works in development.
func (q *request) createReadToken() (err error) {
	var req readTokenRequest
	if err := q.decodeJSON(&req); err != nil {
		return err
	}
	ttl := readtoken.DefaultTTL
	if req.TTL != "" {
		if ttl, err = durationOf("ttl", req.TTL); err != nil {
			return err
		}
	}
	if ttl < time.Second || ttl > readtoken.MaxTTL {
		return invalid("ttl must be between 1s and %v, got %s", readtoken.MaxTTL, req.TTL)
	}
	for i, topic := range req.Topics {
		req.Topics[i] = q.scopeName(topic)
	}
	token, expires := "", time.Now().Add(ttl)
	if q.newReadToken != nil {
		if token, expires, err = q.newReadToken(req.Scope, ttl); err != nil {
			return err
		}
	}
	q.w.Header().Set("Cache-Control", "no-store")
	return q.writeJSON(readTokenResponse{token, jsonl.Time(expires)})
}
