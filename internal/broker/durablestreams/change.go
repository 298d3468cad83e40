package durablestreams

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// MaxAppendBytes limits the data of an append, which must fit into one batch to be atomic.
const MaxAppendBytes = batch.MaxSize - 256<<10

// maxMessages limits the number of messages in one append. It leaves room in the batch for one more record,
// which stores the stream's new state.
const maxMessages = batch.MaxRecords - 1

// Precondition is evaluated atomically with a change, and rejects it by returning an error.
type Precondition func(s *Stream, exists bool) error

// Create creates a stream or a fork, and reports whether it already existed with the same configuration. If
// Create or another change fails with a durablestream.Rejection, it also returns the stream's current state.
func (st Store) Create(
	ctx context.Context, name string, c durablestream.Config, body []byte, check Precondition,
) (s *Stream, existed bool, err error) {
	s, err = st.update(ctx, name, st.load, func(s *Stream) (*change, error) {
		existed = s.Live(st.Now())
		if err := check(s, existed); err != nil {
			return nil, err
		}
		if existed {
			_, _, err := s.Create(c, 0, st.Now())
			return nil, err
		}
		if err := st.checkNameFree(ctx, s); err != nil {
			return nil, err
		}
		if c.From != "" {
			return st.fork(ctx, s, &c, body)
		}
		if err := st.Topic.Create(ctx); err != nil {
			return nil, err
		}
		data, err := recordsOf(c.ContentType, body)
		if err != nil {
			return nil, err
		}
		next, _, err := s.Create(c, len(data), st.Now())
		return &change{data, next}, err
	})
	return s, existed, err
}

// Append appends body, closes the stream, or both, and reports whether the request was a duplicate. It sets a.Data.
func (st Store) Append(
	ctx context.Context, name string, a *durablestream.Append, body []byte, check Precondition,
) (s *Stream, repeated bool, err error) {
	data, err := recordsOf(a.ContentType, body)
	if err != nil {
		return nil, false, err
	}
	a.Data = len(data)
	s, err = st.update(ctx, name, st.loadLive, func(s *Stream) (*change, error) {
		switch {
		case a.Data == 0 && !a.Close:
			return nil, invalid("request body is empty: send data, or close the stream with Stream-Closed: true")
		case a.Data > 0 && a.ContentType == "":
			return nil, invalid("Content-Type is required and must match the stream's type, %s", s.ContentType)
		}
		next, known, err := s.Append(a, st.Now())
		if repeated = known; known || err != nil {
			return nil, err
		}
		return &change{data, next}, check(s, true)
	})
	return s, repeated, err
}

// Delete marks a stream as deleted. Its records remain in the log until retention removes them.
func (st Store) Delete(ctx context.Context, name string, check Precondition) error {
	_, err := st.update(ctx, name, st.loadLive, func(s *Stream) (*change, error) {
		return &change{next: s.Delete()}, check(s, true)
	})
	return err
}

// recordsOf splits a body into record values: one per message for JSON, and chunks of the maximum value size
// otherwise. The values refer to body.
func recordsOf(contentType string, body []byte) ([][]byte, error) {
	if len(body) == 0 || !durablestream.IsJSON(contentType) {
		return slices.Collect(slices.Chunk(body, record.MaxValue)), nil
	}
	if body = bytes.TrimSpace(body); !json.Valid(body) {
		return nil, invalid("request body is not valid JSON")
	}
	if body[0] != '[' {
		return [][]byte{body}, nil
	}
	return elements(body)
}

// elements splits a valid JSON array without copying it, and stops at the first element beyond the limit.
// encoding/json would need 24 bytes and a copy for each element, which can be two bytes long.
func elements(array []byte) (list [][]byte, err error) {
	start, depth, inString := 1, 0, false
	for i := 1; i < len(array); i++ {
		switch c := array[i]; {
		case inString && c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case c == '[' || c == '{':
			depth++
		case depth > 0 && (c == ']' || c == '}'):
			depth--
		case depth == 0 && (c == ',' || c == ']'):
			if len(list) == maxMessages {
				return nil, status.New(status.BatchTooLarge, "request body exceeds the limit of %d messages per append", maxMessages)
			}
			if e := bytes.TrimSpace(array[start:i]); len(e) > 0 {
				list = append(list, e)
			}
			start = i + 1
		}
	}
	return list, nil
}
