package httpfront

import (
	"net/http"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/server/api"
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
			if !api.IsReadToken(token) {
				return "", errTokenInURL
			}
			return token, nil
		}
	}
	if api.IsReadToken(login) {
		return login, nil
	}
	return "", nil
}

// takesReadToken reports whether the route reads records, keys or a stream.
func (r *route) takesReadToken() bool {
	paths := []string{topicPath + "/records", keysPath, keysPath + "/{key}", "/v1/events", streamPath + "{stream}"}
	return r.method == http.MethodGet && slices.Contains(paths, r.path)
}

// readTokenRequest is the body of POST /v1/read-tokens.
type readTokenRequest struct {
	api.ReadScope
	TTL string `json:"ttl,omitempty"`
}

type readTokenResponse struct {
	Token   string `json:"token"`
	Expires string `json:"expires"`
}

func (q *request) createReadToken() (err error) {
	var req readTokenRequest
	if err := q.decodeJSON(&req); err != nil {
		return err
	}
	ttl := api.DefaultReadTokenTTL
	if req.TTL != "" {
		if ttl, err = durationOf("ttl", req.TTL); err != nil {
			return err
		}
	}
	token, expires, err := q.session.NewReadToken(req.ReadScope, ttl)
	if err != nil {
		return err
	}
	q.w.Header().Set("Cache-Control", "no-store")
	return q.writeJSON(readTokenResponse{token, jsonl.Time(expires)})
}
