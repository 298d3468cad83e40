package api

import (
	"context"
	"errors"
	"strings"

	"github.com/quirelog/quire/internal/broker/durablestreams"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Aliases for the types that Streams uses, so that servers need not import the packages that define them.
type (
	// Stream is the state of a Durable Stream.
	Stream = durablestreams.Stream
	// StreamConfig is the configuration of a new stream or fork.
	StreamConfig = durablestream.Config
	// StreamAppend holds the options of an append.
	StreamAppend = durablestream.Append
	// StreamProducer identifies an idempotent append.
	StreamProducer = durablestream.Producer
	// StreamOffset is a position in a stream.
	StreamOffset = durablestream.Offset
	// StreamRejection is the error for a change that conflicts with the stream's state.
	StreamRejection = durablestream.Rejection
	// StreamPrecondition is evaluated atomically with a change.
	StreamPrecondition = durablestreams.Precondition
)

const (
	// StreamTopic holds a tenant's streams. Permissions on it apply to all of them.
	StreamTopic = durablestream.Topic
	// MaxStreamAppendBytes limits the data of an append.
	MaxStreamAppendBytes = durablestreams.MaxAppendBytes
)

// The reasons for a StreamRejection that the protocol maps to specific responses.
const (
	StreamFenced      = durablestream.Fenced
	StreamEpochStart  = durablestream.EpochStart
	StreamSequenceGap = durablestream.SequenceGap
)

// The causes of stream errors, for errors.Is.
var (
	ErrStreamNotFound = durablestreams.ErrNotFound
	ErrStreamHasForks = durablestreams.ErrHasForks
	ErrNotAStream     = durablestreams.ErrNotAStream
	ErrStreamTrimmed  = durablestreams.ErrTrimmed
)

// ParseStreamOffset parses the result of StreamOffset.String.
func ParseStreamOffset(text string) (StreamOffset, bool) { return durablestream.ParseOffset(text) }

// IsJSONStream reports whether a stream of the content type consists of JSON messages.
func IsJSONStream(contentType string) bool { return durablestream.IsJSON(contentType) }

// IsTextStream reports whether a stream of the content type consists of JSON messages or other text.
func IsTextStream(contentType string) bool {
	return IsJSONStream(contentType) || strings.HasPrefix(durablestream.MediaType(contentType), "text/")
}

// Streams changes and reads Durable Streams. Reading needs MayRead and changing needs MayWrite, although each may
// involve the other: a change reads the stream's state, and a read renews its TTL.
type Streams struct{ s *Session }

// Streams returns the session's operations on Durable Streams.
func (s *Session) Streams() Streams { return Streams{s} }

// open checks a permission and the quota, and returns the store of the client's tenant.
func (st Streams) open(ctx context.Context, p Permission, use Use, name string) (durablestreams.Store, error) {
	t := streamTopic{s: st.s, name: StreamTopic, charged: p == MayWrite}
	err := st.s.resolveStream(p, &t.name, name)
	if status.CodeOf(err) == status.TopicNotFound {
		err = durablestreams.NotFound(name)
	}
	if err == nil {
		err = st.s.admit(ctx, use)
	}
	return durablestreams.Store{Topic: t, Now: st.s.Now}, err
}

// Create creates a stream, and reports whether it already existed with the same configuration. A fork also needs
// MayRead, and a tenant's first stream needs MayManage to create the topic.
func (st Streams) Create(
	ctx context.Context, name string, c StreamConfig, body []byte, check StreamPrecondition,
) (s *Stream, existed bool, err error) {
	store, err := st.open(ctx, MayWrite, Write, name)
	if errors.Is(err, ErrStreamNotFound) {
		err = status.New(status.NotPermitted, "%s does not have permission to write topic %q", st.s.who.Name, StreamTopic)
	}
	if err == nil && c.From != "" {
		err = st.s.Authorize(MayRead, StreamTopic)
	}
	if err != nil {
		return nil, false, err
	}
	return store.Create(ctx, name, c, body, check)
}

// Append appends the body to a Durable Stream, closes the stream, or both, and reports whether the request was
// a duplicate. If Append or Create fails with a StreamRejection, it also returns the stream's current state.
func (st Streams) Append(
	ctx context.Context, name string, a *StreamAppend, body []byte, check StreamPrecondition,
) (s *Stream, repeated bool, err error) {
	store, err := st.open(ctx, MayWrite, Write, name)
	if err != nil {
		return nil, false, err
	}
	return store.Append(ctx, name, a, body, check)
}

// Delete deletes a stream.
func (st Streams) Delete(ctx context.Context, name string, check StreamPrecondition) error {
	store, err := st.open(ctx, MayWrite, Free, name)
	if err != nil {
		return err
	}
	return store.Delete(ctx, name, check)
}

// Open returns a reader at the start of a stream. It needs no closing.
func (st Streams) Open(ctx context.Context, name string) (*StreamReader, error) {
	store, err := st.open(ctx, MayRead, Read, name)
	if err != nil {
		return nil, err
	}
	r, err := store.Open(ctx, name)
	return &StreamReader{r, st.s}, err
}

// StreamReader reads a stream and charges the data to the client. It is not safe for concurrent use.
type StreamReader struct {
	*durablestreams.Reader
	s *Session
}

// Next returns up to about maxBytes of the stream's data and advances the reader. It never splits the data of
// one append.
func (r *StreamReader) Next(ctx context.Context, maxBytes int) ([][]byte, error) {
	r.s.meter.Wait(ctx, Read)
	data, err := r.Reader.Next(ctx, r.s.meter.ReadSize(maxBytes))
	size := 0
	for _, d := range data {
		size += len(d)
	}
	r.s.meter.CountRead(size)
	return data, err
}

// streamTopic implements durablestreams.Topic for an authorized request.
type streamTopic struct {
	s    *Session
	name string
	// charged reports whether appends count against the client's quota. It is false for reads, whose only
	// append is the automatic renewal of the stream's TTL.
	charged bool
}

func (t streamTopic) Create(ctx context.Context) error {
	_, err := t.s.backend.Reader.Topic(t.name)
	if status.CodeOf(err) == status.TopicNotFound {
		_, err = t.s.Admin().CreateTopic(ctx, t.name, LogTopic, map[string]string{"key-index": "true"})
	}
	if status.CodeOf(err) == status.TopicExists {
		return nil
	}
	return err
}

func (t streamTopic) Newest(ctx context.Context, key string) (KeyValue, error) {
	return t.s.backend.Keys.ReadKey(ctx, KeyRead{Topic: t.name, Key: []byte(key)})
}

func (t streamTopic) Append(ctx context.Context, b []byte, c Condition) (keyindex.Version, error) {
	if t.charged {
		t.s.chargeBatch(b)
	}
	res, err := await(ctx, func(done func(AppendResult, error)) {
		t.s.backend.Writer.Produce(topics.ProduceRequest{Topic: t.name, Batch: b, If: c}, done)
	})
	return res.Version, err
}

func (t streamTopic) Fetch(ctx context.Context, req FetchRequest) (Delivery, error) {
	req.Topic = t.name
	return t.s.backend.Reader.Fetch(ctx, req)
}

func (t streamTopic) Lock(ctx context.Context, key string) (func(), error) {
	return t.s.service.lockKey(ctx, key)
}
