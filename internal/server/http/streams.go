package httpfront

import (
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// This file handles the Durable Streams requests that change a stream.

// maxName limits the length of the Producer-Id and Stream-Seq headers, whose values are stored again with every
// change to the stream.
const maxName = 256

// rejectionError converts an api.StreamRejection of a change to s into the status and headers that the protocol
// requires. It returns other errors unchanged.
func (q *request) rejectionError(s *api.Stream, err error) error {
	r, ok := errors.AsType[*api.StreamRejection](err)
	if !ok {
		return err
	}
	headers := map[string]string{"Stream-Next-Offset": s.End().String()}
	if s.Closed {
		headers["Stream-Closed"] = "true"
	}
	code := http.StatusConflict
	switch r.Reason {
	case api.StreamFenced:
		code = http.StatusForbidden
		headers["Producer-Epoch"] = strconv.FormatInt(r.Known.Epoch, 10)
	case api.StreamEpochStart:
		code = http.StatusBadRequest
	case api.StreamSequenceGap:
		headers["Producer-Expected-Seq"] = strconv.FormatInt(r.Known.Sequence+1, 10)
		headers["Producer-Received-Seq"] = q.Header.Get("Producer-Seq")
	}
	return &httpError{status: code, err: invalid("%w", err), headers: headers}
}

// createStream creates a stream or a fork. It responds with 200 instead of 201 if the stream already exists
// with the same configuration.
func (q *request) createStream() error {
	c, err := q.streamConfig()
	if err != nil {
		return err
	}
	body, release, err := q.readBody(api.MaxStreamAppendBytes)
	if err != nil {
		return err
	}
	defer release()
	s, exists, err := q.session.Streams().Create(q.Context(), q.pathValue("stream"), c, body, q.checkStream)
	if coded, ok := errors.AsType[*status.Error](err); ok && errors.Is(err, api.ErrStreamHasForks) {
		return &httpError{status: http.StatusConflict, err: coded}
	}
	if err != nil {
		return q.rejectionError(s, err)
	}
	setStreamHeaders(q.w.Header(), s)
	if exists {
		q.w.WriteHeader(http.StatusOK)
		return nil
	}
	scheme := "http://"
	if q.TLS != nil {
		scheme = "https://"
	}
	q.w.Header().Set("Location", scheme+q.Host+q.URL.EscapedPath())
	q.w.WriteHeader(http.StatusCreated)
	return nil
}

// streamConfig parses the configuration of a new stream from the request headers.
func (q *request) streamConfig() (c api.StreamConfig, err error) {
	c = api.StreamConfig{ContentType: q.Header.Get("Content-Type"), ExpiresAt: q.Header.Get("Stream-Expires-At"), Closed: q.closes()}
	ttl := q.Header.Get("Stream-TTL")
	switch _, err := time.Parse(time.RFC3339, c.ExpiresAt); {
	case ttl != "" && c.ExpiresAt != "":
		return c, invalid("Stream-TTL and Stream-Expires-At cannot be used together")
	case c.ExpiresAt != "" && err != nil:
		return c, invalid("Stream-Expires-At must be a time such as 2026-12-24T07:00:00Z, got %q", c.ExpiresAt)
	}
	ok := false
	if c.TTL, ok = numberOf(ttl); !ok || ttl == "0" {
		return c, invalid("Stream-TTL must be a whole number of seconds between 1 and 2^53-1, got %q", ttl)
	}
	if err := q.forkConfig(&c); c.From != "" || err != nil {
		return c, err
	}
	if c.ContentType == "" {
		c.ContentType = "application/octet-stream"
	}
	return c, nil
}

const streamPath = "/v1/stream/"

// forkConfig parses the fork headers into c.
func (q *request) forkConfig(c *api.StreamConfig) error {
	from, next := q.Header.Get("Stream-Forked-From"), q.Header.Get("Stream-Fork-Sub-Offset")
	c.FromOffset = q.Header.Get("Stream-Fork-Offset")
	name, err := url.PathUnescape(strings.TrimPrefix(from, streamPath))
	ok := false
	c.FromNext, ok = numberOf(next)
	switch {
	case from == "" && c.FromOffset == "" && next == "":
		return nil
	case from == "":
		return invalid("Stream-Forked-From is required to create a fork")
	case err != nil || name == "" || !strings.HasPrefix(from, streamPath):
		return invalid("Stream-Forked-From must be a stream path such as %schat-1, got %q", streamPath, from)
	case !ok:
		return invalid("Stream-Fork-Sub-Offset must be a non-negative integer, got %q", next)
	}
	c.From = name
	return nil
}

// numberOf parses a decimal integer below 2^53 without a sign or leading zeros. An empty string yields 0.
func numberOf(text string) (int64, bool) {
	if text == "" {
		return 0, true
	}
	n, err := strconv.ParseUint(text, 10, 53)
	return int64(n), err == nil && strconv.FormatUint(n, 10) == text
}

// closes reports whether the request closes the stream.
func (q *request) closes() bool { return strings.EqualFold(q.Header.Get("Stream-Closed"), "true") }

// appendToStream appends the body, closes the stream, or both.
func (q *request) appendToStream() error {
	a := api.StreamAppend{ContentType: q.Header.Get("Content-Type"), Close: q.closes(), Sequence: q.Header.Get("Stream-Seq")}
	if len(a.Sequence) > maxName {
		return invalid("Stream-Seq must be at most %d bytes, got %d", maxName, len(a.Sequence))
	}
	err := error(nil)
	if a.Producer, err = q.streamProducer(); err != nil {
		return err
	}
	body, release, err := q.readBody(api.MaxStreamAppendBytes)
	if err != nil {
		return err
	}
	defer release()
	s, repeated, err := q.session.Streams().Append(q.Context(), q.pathValue("stream"), &a, body, q.checkStream)
	if err != nil {
		return q.rejectionError(s, err)
	}
	h := q.w.Header()
	h.Set("Stream-Next-Offset", s.End().String())
	if s.Closed {
		h.Set("Stream-Closed", "true")
	}
	code := http.StatusNoContent
	if a.Producer != nil {
		known, _ := s.LookupProducer(a.Producer.ID)
		h.Set("Producer-Epoch", strconv.FormatInt(known.Epoch, 10))
		h.Set("Producer-Seq", strconv.FormatInt(known.Sequence, 10))
		if !repeated && a.Data > 0 {
			code = http.StatusOK
		}
	}
	q.w.WriteHeader(code)
	return nil
}

// streamProducer parses the producer headers of a stream append. It returns nil if there are none.
func (q *request) streamProducer() (*api.StreamProducer, error) {
	id, epoch, sequence := q.Header.Values("Producer-Id"), q.Header.Get("Producer-Epoch"), q.Header.Get("Producer-Seq")
	if len(id) == 0 && epoch == "" && sequence == "" {
		return nil, nil
	}
	n, err := strconv.ParseUint(epoch, 10, 53)
	m, wrong := strconv.ParseUint(sequence, 10, 53)
	if len(id) != 1 || id[0] == "" || len(id[0]) > maxName || err != nil || wrong != nil {
		return nil, invalid("Producer-Id (up to %d bytes), Producer-Epoch and Producer-Seq (non-negative integers below 2^53) must be sent together", maxName)
	}
	return &api.StreamProducer{ID: id[0], Epoch: int64(n), Sequence: int64(m)}, nil
}

func (q *request) deleteStream() error {
	return q.noContent(q.session.Streams().Delete(q.Context(), q.pathValue("stream"), q.checkStream))
}

// setStreamHeaders sets the response headers that describe a stream.
func setStreamHeaders(h http.Header, s *api.Stream) {
	h.Set("Content-Type", s.ContentType)
	h.Set("Stream-Next-Offset", s.End().String())
	if s.TTL > 0 {
		h.Set("Stream-TTL", strconv.FormatInt(s.TTL, 10))
	}
	if s.ExpiresAt != "" {
		h.Set("Stream-Expires-At", s.ExpiresAt)
	}
	if s.Closed {
		h.Set("Stream-Closed", "true")
	}
}
