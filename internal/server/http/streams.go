package httpfront

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// This file handles the Durable Streams requests that change a stream. Package durablestream defines their
// semantics.

const (
	// maxAppend limits the body of an append, which must fit into one batch to be atomic.
	maxAppend = batch.MaxSize - 256<<10
	// maxName limits the length of Producer-Id and Stream-Seq, which are stored in every state record.
	maxName = 256
)

// toHTTPError converts a durablestream.Rejection into the status and headers that the protocol requires. It
// returns other errors unchanged.
func (s *storedStream) toHTTPError(err error) error {
	var r *durablestream.Rejection
	if !errors.As(err, &r) {
		return err
	}
	headers := map[string]string{"Stream-Next-Offset": s.End().String()}
	if s.Closed {
		headers["Stream-Closed"] = "true"
	}
	code := http.StatusConflict
	switch r.Reason {
	case durablestream.Fenced:
		code = http.StatusForbidden
		headers["Producer-Epoch"] = strconv.FormatInt(r.Known.Epoch, 10)
	case durablestream.EpochStart:
		code = http.StatusBadRequest
	case durablestream.SequenceGap:
		headers["Producer-Expected-Seq"] = strconv.FormatInt(r.Known.Sequence+1, 10)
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
	body, release, err := q.readBody(maxAppend)
	if err != nil {
		return err
	}
	defer release()
	exists := false
	s, err := q.changeStream(q.anyStream, func(s *storedStream) (*change, error) {
		exists = s.Live(time.Now())
		if err := q.checkStream(s, exists); err != nil {
			return nil, err
		}
		if exists {
			_, _, err := s.Create(c, 0, time.Now())
			return nil, err
		}
		if err := q.checkNameFree(s, http.StatusConflict); err != nil {
			return nil, err
		}
		if c.From != "" {
			return q.fork(s, &c, body)
		}
		if err := q.createStreamTopic(); err != nil {
			return nil, err
		}
		data, err := recordsOf(c.ContentType, body)
		if err != nil {
			return nil, err
		}
		next, _, err := s.Create(c, len(data), time.Now())
		return &change{data, next}, err
	})
	if err != nil {
		return err
	}
	s.setHeaders(q.w.Header())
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
func (q *request) streamConfig() (c durablestream.Config, err error) {
	c = durablestream.Config{ContentType: q.Header.Get("Content-Type"), ExpiresAt: q.Header.Get("Stream-Expires-At"), Closed: q.closes()}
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

// numberOf parses a decimal integer below 2^53 without a sign or leading zeros. An empty string yields 0.
func numberOf(text string) (int64, bool) {
	if text == "" {
		return 0, true
	}
	n, err := strconv.ParseUint(text, 10, 53)
	return int64(n), err == nil && strconv.FormatUint(n, 10) == text
}

// createStreamTopic creates the topic that holds the streams if it does not exist.
func (q *request) createStreamTopic() error {
	_, err := q.broker.Lookup(q.topic)
	if status.CodeOf(err) != status.TopicNotFound {
		return err
	}
	_, err = q.broker.CreateTopic(q.Context(), q.topic, catalog.Log, map[string]string{"key-index": "true"})
	if status.CodeOf(err) == status.TopicExists {
		return nil
	}
	return err
}

// closes reports whether the request closes the stream.
func (q *request) closes() bool { return strings.EqualFold(q.Header.Get("Stream-Closed"), "true") }

// recordsOf splits a body into record values: one per message for JSON, and chunks of the maximum value size
// otherwise.
func recordsOf(contentType string, body []byte) (data [][]byte, err error) {
	switch {
	case len(body) == 0:
		return nil, nil
	case durablestream.IsJSON(contentType):
		if data, err = messages(body); err != nil {
			return nil, err
		}
	default:
		data = slices.Collect(slices.Chunk(body, record.MaxValue))
	}
	if len(data) >= batch.MaxRecords {
		return nil, status.New(status.BatchTooLarge, "request body has %d messages, which exceeds the limit of %d per append", len(data), batch.MaxRecords-1)
	}
	return data, nil
}

// messages returns the elements of body if it is a JSON array, and otherwise its single JSON value.
func messages(body []byte) ([][]byte, error) {
	body = bytes.TrimSpace(body)
	if !bytes.HasPrefix(body, []byte{'['}) {
		if !json.Valid(body) {
			return nil, invalid("request body is not valid JSON")
		}
		return [][]byte{body}, nil
	}
	var elements []json.RawMessage
	if err := json.Unmarshal(body, &elements); err != nil {
		return nil, invalid("request body is not valid JSON: %w", err)
	}
	list := make([][]byte, len(elements))
	for i, e := range elements {
		list[i] = e
	}
	return list, nil
}

// appendToStream appends the body, closes the stream, or both.
func (q *request) appendToStream() error {
	a := durablestream.Append{ContentType: q.Header.Get("Content-Type"), Close: q.closes(), Sequence: q.Header.Get("Stream-Seq")}
	if len(a.Sequence) > maxName {
		return invalid("Stream-Seq must be at most %d bytes, got %d", maxName, len(a.Sequence))
	}
	err := error(nil)
	if a.Producer, err = q.streamProducer(); err != nil {
		return err
	}
	body, release, err := q.readBody(maxAppend)
	if err != nil {
		return err
	}
	defer release()
	data, err := recordsOf(a.ContentType, body)
	if err != nil {
		return err
	}
	a.Data = len(data)
	repeated := false
	s, err := q.changeStream(q.liveStream, func(s *storedStream) (*change, error) {
		switch {
		case a.Data == 0 && !a.Close:
			return nil, invalid("request body is empty: send data, or close the stream with Stream-Closed: true")
		case a.Data > 0 && a.ContentType == "":
			return nil, invalid("Content-Type is required and must match the stream's type, %s", s.ContentType)
		}
		next, known, err := s.Append(&a, time.Now())
		if repeated = known; known || err != nil {
			return nil, err
		}
		return &change{data, next}, q.checkStream(s, true)
	})
	if own := (*httpError)(nil); errors.As(err, &own) && own.headers["Producer-Expected-Seq"] != "" {
		own.headers["Producer-Received-Seq"] = strconv.FormatInt(a.Producer.Sequence, 10)
	}
	if err != nil {
		return err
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
func (q *request) streamProducer() (*durablestream.Producer, error) {
	id, epoch, sequence := q.Header.Values("Producer-Id"), q.Header.Get("Producer-Epoch"), q.Header.Get("Producer-Seq")
	if len(id) == 0 && epoch == "" && sequence == "" {
		return nil, nil
	}
	n, err := strconv.ParseUint(epoch, 10, 53)
	m, wrong := strconv.ParseUint(sequence, 10, 53)
	if len(id) != 1 || id[0] == "" || len(id[0]) > maxName || err != nil || wrong != nil {
		return nil, invalid("Producer-Id (up to %d bytes), Producer-Epoch and Producer-Seq (non-negative integers below 2^53) must be sent together", maxName)
	}
	return &durablestream.Producer{ID: id[0], Epoch: int64(n), Sequence: int64(m)}, nil
}

// deleteStream marks a stream as deleted. Its records remain in the log until retention removes them.
func (q *request) deleteStream() error {
	_, err := q.changeStream(q.liveStream, func(s *storedStream) (*change, error) {
		return &change{next: s.Delete()}, q.checkStream(s, true)
	})
	if err == nil {
		q.w.WriteHeader(http.StatusNoContent)
	}
	return err
}

// setHeaders sets the response headers that describe the stream.
func (s *storedStream) setHeaders(h http.Header) {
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
