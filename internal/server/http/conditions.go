package httpfront

import (
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// Conditional requests follow RFC 9110, section 13, with one deviation: If-Match accepts weak tags. Proxies
// that compress a response weaken its ETag, and the tag still names exactly one version here.
//
// Reads are evaluated in one place, against the ETag of the response that is about to be sent
// (responseWriter.admit). Writes must be evaluated atomically with the change, so their handlers do it. A
// conditional write whose handler cannot do so is rejected.

// tagList is the value of If-Match or If-None-Match.
type tagList struct {
	present bool
	any     bool     // the value is *
	tags    []string // without quotes, W/ or a compression suffix added by a proxy
}

// preconditions are the conditions of a request. The zero value has none.
type preconditions struct{ match, noneMatch tagList }

var (
	// entityTag matches one element of a list and its comma. The quotes are optional, because the version in a JSON
	// response has none.
	entityTag = regexp.MustCompile(`^(?:W/)?(?:"([^"\s]*)"|([^"\s,*]+))[ \t]*(?:,|$)`)
	// codingSuffix is what Apache and Caddy append to the ETag of a response that they compress.
	codingSuffix = regexp.MustCompile(`-(?:gzip|br|zstd|deflate)$`)
)

func preconditionFailed() error {
	return &httpError{
		status: http.StatusPreconditionFailed,
		err:    status.New(status.ConditionFailed, "If-Match or If-None-Match precondition failed"),
		hint:   "read the current ETag and retry if the change still applies; only keys and streams have an ETag",
	}
}

// parsePreconditions reads the conditional headers. No resource has a modification date, so If-Modified-Since is always
// true. Ignoring If-Unmodified-Since could lose an update, so it is rejected unless If-Match overrides it.
func parsePreconditions(h http.Header) (p preconditions, err error) {
	if p.match, err = parseTagList(h, "If-Match"); err != nil {
		return p, err
	}
	if len(h["If-Unmodified-Since"]) > 0 && !p.match.present {
		return p, &httpError{err: invalid("If-Unmodified-Since is not supported: resources do not have a Last-Modified date"), hint: "use If-Match with an ETag"}
	}
	p.noneMatch, err = parseTagList(h, "If-None-Match")
	return p, err
}

// parseTagList reads all lines of a header, whose name must be in canonical form.
func parseTagList(h http.Header, name string) (tagList, error) {
	if len(h[name]) == 0 {
		return tagList{}, nil
	}
	value := strings.Join(h[name], ",")
	list := tagList{present: true, any: value == "*"}
	for rest := value; !list.any; {
		if rest = strings.TrimLeft(rest, ", \t"); rest == "" {
			break
		}
		m := entityTag.FindStringSubmatch(rest)
		if m == nil {
			return list, invalid(`%s must be * or a list of ETags such as "vAQI", got %.100q`, name, value)
		}
		tag := m[1] + m[2]
		// Strip a proxy's compression suffix, but not from a valid version, which can end in "-br" by chance.
		if !api.IsVersion(tag) {
			tag = codingSuffix.ReplaceAllString(tag, "")
		}
		list.tags, rest = append(list.tags, tag), rest[len(m[0]):]
	}
	return list, nil
}

// matches reports whether an If-Match or If-None-Match list matches a resource. The tag argument is the
// resource's ETag, or empty if it has none.
func (l *tagList) matches(exists bool, tag string) bool {
	return exists && (l.any || tag != "" && slices.Contains(l.tags, tag))
}

func (p *preconditions) present() bool { return p.match.present || p.noneMatch.present }

// hold reports whether the preconditions allow a write to a resource in the given state.
func (p *preconditions) hold(exists bool, tag string) bool {
	return (!p.match.present || p.match.matches(exists, tag)) && !p.noneMatch.matches(exists, tag)
}

// readStatus evaluates the preconditions of a read against the response's ETag. It returns the status to send
// instead of the response, or 0 if the response should be sent.
func (p *preconditions) readStatus(etag string) int {
	switch tag := strings.Trim(etag, `"`); {
	case p.match.present && !p.match.matches(true, tag):
		return http.StatusPreconditionFailed
	case p.noneMatch.matches(true, tag):
		return http.StatusNotModified
	}
	return 0
}

func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// checkPreconditions parses the conditional headers, and evaluates them for write routes whose handlers do not.
func (q *request) checkPreconditions() (err error) {
	if q.conditions, err = parsePreconditions(q.Header); err != nil || !q.conditions.present() {
		return err
	}
	p := &q.conditions
	if isRead(q.Request) {
		q.w.conditions = p
		return nil
	}
	// A route that is marked as conditional evaluates If-Match and If-None-Match in its handler. Other routes
	// have no ETag, so an If-None-Match that lists tags always passes.
	if q.route.conditional || !p.noneMatch.any && !p.match.present {
		return nil
	}
	// Report a missing topic rather than a failed precondition (RFC 9110, section 13.2.1).
	if q.topic != "" {
		if _, err := q.lookup(api.MayDescribe); err != nil {
			return err
		}
	}
	switch {
	case q.route.path == topicPath && p.hold(true, ""):
		return nil // the handler fails if the topic is deleted meanwhile
	case q.route.path == topicPath, p.match.present && !p.match.any:
		return preconditionFailed()
	}
	return &httpError{err: invalid("%s %s does not support * in If-Match or If-None-Match", q.Method, q.route.path), hint: "send the request without If-Match and If-None-Match"}
}

// writeOptions translates the headers that make a write to a key idempotent or conditional.
func (q *request) writeOptions() (opts api.WriteOptions, err error) {
	switch p := &q.conditions; {
	case !p.present():
	case !p.match.present && p.noneMatch.any:
		opts.If.IfAbsent = true
	case !p.noneMatch.present && len(p.match.tags) == 1 && api.IsVersion(p.match.tags[0]):
		opts.If.IfVersion = p.match.tags[0]
	default:
		opts.Check = func(version string) bool { return p.hold(version != "", version) }
	}
	opts.Idempotency, err = q.idempotency()
	return opts, err
}

// asPrecondition maps the status.ConditionFailed error of a conditional request to HTTP status 412.
func (q *request) asPrecondition(err error) error {
	if coded, ok := errors.AsType[*status.Error](err); ok && coded.Code == status.ConditionFailed && q.conditions.present() {
		return &httpError{status: http.StatusPreconditionFailed, err: coded}
	}
	return err
}

// checkStream evaluates the preconditions of a write to a stream. The ETag of a read has the form FROM:TO, the
// offsets that the read covered. It matches if the stream still ends at TO, regardless of FROM.
func (q *request) checkStream(s *api.Stream, live bool) error {
	p := q.conditions
	p.match.tags, p.noneMatch.tags = streamEnds(p.match.tags), streamEnds(p.noneMatch.tags)
	if !p.hold(live, streamEnd(s.End(), s.Closed)) {
		return preconditionFailed()
	}
	return nil
}

func streamEnds(tags []string) (ends []string) {
	for _, tag := range tags {
		_, end, _ := strings.Cut(tag, ":")
		ends = append(ends, end)
	}
	return ends
}
