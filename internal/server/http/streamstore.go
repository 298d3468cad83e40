package httpfront

import (
	"encoding/json"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Each Durable Stream is stored as one key of a log topic.

const (
	// streamTopic holds the streams. It is created together with the first one.
	streamTopic = durablestream.Topic
	// stateHeader marks a record that holds a stream's state. All other records hold data.
	stateHeader = durablestream.StateHeader
)

// storedStream is a stream's state together with the version needed for a conditional write.
type storedStream struct {
	durablestream.Stream
	// version is the version of the stream's newest record, or empty if there is none.
	version string
}

// readState decodes the newest record of a key into state and returns its version, or "" if the key or topic
// does not exist.
func (q *request) readState(key string, state any) (version string, err error) {
	if err := q.broker.RequireFeatureLevel(2, "a stream"); err != nil {
		return "", err
	}
	v, err := q.broker.ReadKey(q.Context(), kv.KeyRead{Topic: q.topic, Key: []byte(key)})
	if status.CodeOf(err) == status.TopicNotFound || err == nil && !v.Found {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	if err := json.Unmarshal(v.Value, state); err != nil {
		return "", &httpError{
			status: http.StatusConflict, err: invalid("key %q of topic %q already has records that do not belong to a stream", key, q.topic),
			hint: "choose another name for the stream",
		}
	}
	return v.Version, nil
}

// loadStream reads the named stream. A missing stream is not an error; its Live method returns false.
func (q *request) loadStream(name string) (s *storedStream, err error) {
	if !utf8.ValidString(name) || strings.Contains(name, "\x00") || len(name) > record.MaxKey/2 {
		return nil, invalid("stream name must be valid text of at most %d bytes", record.MaxKey/2)
	}
	s = &storedStream{Stream: durablestream.Stream{Name: name}}
	if s.version, err = q.readState(name, &s.State); err != nil {
		return nil, err
	}
	at, err := keyindex.ParseVersion(s.version)
	s.At = durablestream.Offset(at)
	return s, err
}

// anyStream loads the request's stream, whether or not it exists.
func (q *request) anyStream() (*storedStream, error) { return q.loadStream(q.pathValue("stream")) }

// liveStream loads the request's stream and returns an error if it does not exist.
func (q *request) liveStream() (*storedStream, error) {
	s, err := q.anyStream()
	if err != nil || s.Live(time.Now()) {
		return s, err
	}
	return nil, q.missingStreamError(s, http.StatusGone)
}

// missingStreamError returns the error for a stream that does not exist. Its HTTP status is 404, or
// forkedStatus if the stream still has live forks.
func (q *request) missingStreamError(s *storedStream, forkedStatus int) error {
	if err := q.checkNameFree(s, forkedStatus); err != nil {
		return err
	}
	return &httpError{status: http.StatusNotFound, err: status.New(status.KeyNotFound, "stream %q not found", s.Name), hint: "create it with PUT"}
}

// checkNameFree returns an error with the HTTP status forkedStatus if the deleted or expired stream s still has
// live forks, which keep its name reserved.
func (q *request) checkNameFree(s *storedStream, forkedStatus int) error {
	held, err := q.hasLiveForks(s, durablestream.MaxParts)
	if held {
		err = &httpError{
			status: forkedStatus, err: status.New(status.KeyNotFound, "stream %q was deleted but still has forks", s.Name),
			hint: "the name can be reused after the last fork is deleted",
		}
	}
	return err
}

// lockKey serializes this broker's read-modify-write requests on a key, which would otherwise make each other's
// conditional writes fail.
func (q *request) lockKey(key string) (release func(), err error) {
	turn := q.s.keyLocks[xxh3.HashString(key)%uint64(len(q.s.keyLocks))]
	if err := turn.Acquire(q.Context(), 1); err != nil {
		return nil, q.clientGoneError()
	}
	return func() { turn.Release(1) }, nil
}

// change is one write to a stream: data records and the resulting state.
type change struct {
	data [][]byte
	next durablestream.State
}

// changeStream performs an optimistic read-modify-write. It loads the stream with find and writes the change
// that decide returns, starting over if the stream changed in between. A nil change writes nothing.
func (q *request) changeStream(find func() (*storedStream, error), decide func(*storedStream) (*change, error)) (*storedStream, error) {
	release, err := q.lockKey(q.pathValue("stream"))
	if err != nil {
		return nil, err
	}
	defer release()
	for {
		s, err := find()
		if err != nil {
			return nil, err
		}
		c, err := decide(s)
		if err != nil || c == nil {
			return s, s.toHTTPError(err)
		}
		if err = q.writeStream(s, c); status.CodeOf(err) != status.ConditionFailed {
			return s, err
		}
	}
}

// writeStream writes c on the condition that the stream is unchanged, and updates s on success.
func (q *request) writeStream(s *storedStream, c *change) error {
	if end := s.End(); end.Epoch >= durablestream.MaxNumber || end.Offset >= durablestream.MaxNumber {
		return status.NewPermanent(status.LimitReached, "the stream has reached its maximum offset: create a new stream")
	}
	version, err := q.writeState(s.Name, s.version, c.data, c.next)
	if err == nil {
		s.State, s.At, s.version = c.next, durablestream.Offset(version), version.String()
	}
	return err
}

// writeState appends the data records and the state record to key as one batch, on the condition that the key
// still has the given version.
func (q *request) writeState(key, version string, data [][]byte, next any) (keyindex.Version, error) {
	state, err := json.Marshal(next)
	if err != nil {
		return keyindex.Version{}, err
	}
	b := builders.Get().(*batch.Builder)
	defer builders.Put(b)
	b.Reset(batch.Options{})
	now := time.Now()
	for _, value := range data {
		if err := b.AddRecord(&record.Record{Key: []byte(key), Value: value, Time: now}); err != nil {
			return keyindex.Version{}, encodingError(err)
		}
	}
	last := record.Record{Key: []byte(key), Value: state, Time: now, Headers: []record.Header{{Key: stateHeader, Value: []byte("state")}}}
	if err := b.AddRecord(&last); err != nil {
		return keyindex.Version{}, encodingError(err)
	}
	res, err := q.produce(topics.ProduceRequest{
		Topic: q.topic, Batch: b.Finish(), If: leader.Condition{IfAbsent: version == "", IfVersion: version},
	})
	return res.Version, err
}
