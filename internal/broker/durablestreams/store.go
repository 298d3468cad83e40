// Package durablestreams stores Durable Streams in a log topic. Package durablestream defines their semantics, and package
// api checks permissions and quotas before it calls this one.
//
// Each stream is one key of the topic. A change appends its data records and the resulting state as one batch, on the
// condition that the key still has the version that was read. No state is kept in memory, so any broker can serve any
// request.
package durablestreams

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Topic is the log topic that holds one tenant's streams.
type Topic interface {
	// Create creates the topic if it does not exist.
	Create(ctx context.Context) error
	// Newest returns the newest record of a key.
	Newest(ctx context.Context, key string) (kv.KeyValue, error)
	// Append appends a batch, which it takes ownership of, and returns the version of its last record.
	Append(ctx context.Context, encoded []byte, c keyindex.Condition) (keyindex.Version, error)
	// Fetch reads records. It ignores req.Topic.
	Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error)
	// Lock serializes this broker's changes of a key.
	Lock(ctx context.Context, key string) (unlock func(), err error)
}

// Store changes and reads the streams of a Topic.
type Store struct {
	Topic Topic
	// Now returns the time by which streams expire.
	Now func() time.Time
}

// Stream is the state of a stream at the time that it was read or written.
type Stream struct {
	durablestream.Stream
	// version is the version of the stream's newest record, or empty if there is none.
	version string
}

// These errors are wrapped in status errors, so that the HTTP server can send the specific responses that the
// Durable Streams protocol requires.
var (
	ErrNotFound   = errors.New("not found")
	ErrHasForks   = errors.New("was deleted but still has forks")
	ErrNotAStream = errors.New("already has records that do not belong to a stream")
	ErrTrimmed    = errors.New("is no longer in the log")
)

// NotFound returns the error for a stream that does not exist.
func NotFound(name string) error {
	return status.New(status.KeyNotFound, "stream %q %w", name, ErrNotFound)
}

func invalid(format string, args ...any) error {
	return status.New(status.InvalidArgument, format, args...)
}

// readState decodes the newest record of a key into state and returns its version, or "" if the key or topic
// does not exist.
func (st Store) readState(ctx context.Context, key string, state any) (version string, err error) {
	v, err := st.Topic.Newest(ctx, key)
	if status.CodeOf(err) == status.TopicNotFound || err == nil && !v.Found {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	if err := json.Unmarshal(v.Value, state); err != nil {
		return "", invalid("key %q of topic %q %w", key, durablestream.Topic, ErrNotAStream)
	}
	return v.Version, nil
}

// load reads the named stream. A missing stream is not an error; its Live method returns false.
func (st Store) load(ctx context.Context, name string) (s *Stream, err error) {
	if !utf8.ValidString(name) || strings.Contains(name, "\x00") || len(name) > record.MaxKey/2 {
		return nil, invalid("stream name must be valid text of at most %d bytes", record.MaxKey/2)
	}
	s = &Stream{Stream: durablestream.Stream{Name: name}}
	if s.version, err = st.readState(ctx, name, &s.State); err != nil {
		return nil, err
	}
	at, err := keyindex.ParseVersion(s.version)
	s.At = durablestream.Offset(at)
	return s, err
}

// loadLive is like load, but returns an error if the stream does not exist.
func (st Store) loadLive(ctx context.Context, name string) (*Stream, error) {
	s, err := st.load(ctx, name)
	if err != nil || s.Live(st.Now()) {
		return s, err
	}
	return nil, cmp.Or(st.checkNameFree(ctx, s), NotFound(name))
}

// change is one write to a stream: data records and the resulting state.
type change struct {
	data [][]byte
	next durablestream.State
}

// update performs an optimistic read-modify-write of a stream. It reads the stream with the load callback and
// writes the change that the decide callback returns, starting over if the stream changed in between. A nil
// change writes nothing. If the decide callback fails, update returns its error together with the state that
// was read.
func (st Store) update(
	ctx context.Context, name string, load func(context.Context, string) (*Stream, error), decide func(*Stream) (*change, error),
) (*Stream, error) {
	unlock, err := st.Topic.Lock(ctx, name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	for {
		s, err := load(ctx, name)
		if err != nil {
			return nil, err
		}
		c, err := decide(s)
		if err != nil || c == nil {
			return s, err
		}
		if err = st.write(ctx, s, c); status.CodeOf(err) != status.ConditionFailed {
			return s, err
		}
	}
}

// write writes c on the condition that the stream is unchanged, and updates s on success.
func (st Store) write(ctx context.Context, s *Stream, c *change) error {
	if end := s.End(); end.Epoch >= durablestream.MaxEpoch || end.Offset >= durablestream.MaxNumber {
		return status.NewPermanent(status.LimitReached, "the stream has reached its maximum offset: create a new stream")
	}
	version, err := st.writeState(ctx, s.Name, s.version, c.data, c.next)
	if err == nil {
		s.State, s.At, s.version = c.next, durablestream.Offset(version), version.String()
	}
	return err
}

// writeState appends the data records and the state record to key as one batch, on the condition that the key
// still has the given version.
func (st Store) writeState(ctx context.Context, key, version string, data [][]byte, next any) (keyindex.Version, error) {
	state, err := json.Marshal(next)
	if err != nil {
		return keyindex.Version{}, err
	}
	b := builders.Get().(*batch.Builder)
	defer builders.Put(b)
	b.Reset(batch.Options{})
	rec := record.Record{Key: []byte(key), Time: st.Now()}
	for i := 0; i < len(data) && err == nil; i++ {
		rec.Value = data[i]
		err = b.AddRecord(&rec)
	}
	if err == nil {
		rec.Value, rec.Headers = state, []record.Header{{Key: durablestream.StateHeader, Value: []byte("state")}}
		err = b.AddRecord(&rec)
	}
	switch {
	case errors.Is(err, batch.ErrTooLarge):
		return keyindex.Version{}, status.New(status.RecordTooLarge, "%w", err)
	case err != nil:
		return keyindex.Version{}, invalid("%w", err)
	}
	return st.Topic.Append(ctx, b.Finish(), keyindex.Condition{IfAbsent: version == "", IfVersion: version})
}

// builders pools batch builders so that their buffers are reused.
var builders = sync.Pool{New: func() any { return batch.NewBuilder(batch.Options{}) }}
