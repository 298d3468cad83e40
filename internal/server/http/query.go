package httpfront

import (
	"encoding/base64"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// check rejects unknown and repeated query parameters, so that a typo does not silently select a default.
func (r *route) check(query url.Values) error {
	for name, values := range query {
		i := slices.IndexFunc(r.query, func(p param) bool { return p.name == name })
		if i < 0 && r.ignoreUnknownParams {
			continue
		}
		if i < 0 {
			names := make([]string, len(r.query))
			for i, p := range r.query {
				names[i] = p.name
			}
			if len(names) == 0 {
				return invalid("unknown query parameter %q: this route takes no parameters", name)
			}
			return invalid("unknown query parameter %q: this route accepts %s", name, strings.Join(names, ", "))
		}
		if len(values) > 1 && !r.query[i].repeatable {
			return invalid("duplicate query parameter %q", name)
		}
	}
	return nil
}

// duration parses a duration parameter such as 90s or 7d. It returns fallback if the parameter is absent.
func (q *request) duration(name string, fallback time.Duration) (time.Duration, error) {
	text := q.query.Get(name)
	if text == "" {
		return fallback, nil
	}
	return durationOf(name, text)
}

func durationOf(name, text string) (time.Duration, error) {
	d, err := api.ParseDuration(text)
	if err != nil {
		return 0, invalid("invalid %s %q: %w", name, text, err)
	}
	return d, nil
}

// number parses an integer parameter between 1 and maxValue. It returns fallback if the parameter is absent.
func (q *request) number(name string, fallback, maxValue int) (int, error) {
	text := q.query.Get(name)
	if text == "" {
		return fallback, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > maxValue {
		return 0, invalid("%s must be an integer between 1 and %d, got %q", name, maxValue, text)
	}
	return n, nil
}

// flag parses a boolean parameter. A parameter without a value is true.
func (q *request) flag(name string) (bool, error) {
	if !q.query.Has(name) {
		return false, nil
	}
	switch text := q.query.Get(name); text {
	case "", "true", "1":
		return true, nil
	case "false", "0":
		return false, nil
	default:
		return false, invalid("%s must be true or false, got %q", name, text)
	}
}

// key returns the key in the request's path, in ?key=, or base64-encoded in ?key64=. It returns nil if there is
// none; an empty key is valid and is not nil.
func (q *request) key() ([]byte, error) {
	plain, coded, inPath := q.query.Has("key"), q.query.Has("key64"), q.pathValue("key")
	switch {
	case plain && coded, inPath != "" && (plain || coded):
		return nil, invalid("key is specified more than once: use only one of the path, ?key= and ?key64=")
	case inPath != "":
		return keyOf([]byte(inPath))
	case plain:
		return keyOf([]byte(q.query.Get("key")))
	case coded:
		text := strings.TrimRight(strings.NewReplacer("-", "+", "_", "/", " ", "+").Replace(q.query.Get("key64")), "=")
		key, err := base64.RawStdEncoding.DecodeString(text)
		if err != nil {
			return nil, invalid("key64 is not valid base64: %w", err)
		}
		return keyOf(key)
	}
	return nil, nil
}

func keyOf(key []byte) ([]byte, error) {
	if len(key) > record.MaxKey {
		return nil, status.New(status.RecordTooLarge, "key must be at most %d bytes, got %d", record.MaxKey, len(key))
	}
	return key, nil
}

// requiredKey is like key, but returns an error if the request names no key.
func (q *request) requiredKey() ([]byte, error) {
	key, err := q.key()
	if key == nil && err == nil {
		err = invalid("key is required: pass it in the path, in ?key= or in ?key64=")
	}
	return key, err
}

// filter returns the record filter for the request's key or key-prefix parameter.
func (q *request) filter() (api.Filter, error) {
	key, err := q.key()
	if err != nil || !q.query.Has("key-prefix") {
		return api.Filter{Key: key}, err
	}
	if key != nil {
		return api.Filter{}, invalid("key and key-prefix cannot be used together")
	}
	return api.Filter{Prefix: []byte(q.query.Get("key-prefix"))}, nil
}

// parseQueryTime parses a time in a query, where an unescaped + before the zone offset arrives as a space.
func parseQueryTime(text string) (time.Time, error) {
	t, err := jsonl.ParseTime(text)
	if i := strings.LastIndexByte(text, ' '); err != nil && i >= 0 && strings.Contains(text[:i], ":") {
		if t, retryErr := jsonl.ParseTime(text[:i] + "+" + text[i+1:]); retryErr == nil {
			return t, nil
		}
	}
	return t, err
}

// parseStart parses a start position: "start", "end", a cursor, a time, or a duration before now.
func (q *request) parseStart(text string) (api.Start, error) {
	text = strings.TrimSpace(text)
	switch strings.ToLower(text) {
	case "start":
		return api.Start{}, nil
	case "end":
		return api.Start{Kind: api.StartEnd}, nil
	}
	// Every cursor starts with "c" and is longer than any keyword.
	if strings.HasPrefix(text, "c") && len(text) > 24 {
		return api.Start{Kind: api.StartCursor, Cursor: text}, nil
	}
	if ago, err := api.ParseDuration(text); err == nil && text != "0" {
		return api.Start{Kind: api.StartTime, Time: ident.TimestampOf(q.session.Now().Add(-ago))}, nil
	}
	at, err := parseQueryTime(text)
	if err != nil {
		return api.Start{}, &httpError{
			err:  status.New(status.CursorInvalid, "%q is neither a cursor nor a time", text),
			hint: "use start, end, a time such as 2026-12-24T07:00:00Z, an age such as 90m or 7d, or an unmodified cursor",
		}
	}
	return api.Start{Kind: api.StartTime, Time: ident.TimestampOf(at)}, nil
}
