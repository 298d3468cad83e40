package httpfront

import (
	"encoding/json"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/durablestream"
	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/topics"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Where the streams of Durable Streams are: each is a key of a topic.

const (
	// streamTopic has the streams. Whoever creates the first one creates it too.
	streamTopic = durablestream.Topic
	// stateHeader marks the records that have the state of a stream. All others have its data.
	stateHeader = durablestream.StateHeader
)

// storedStream is a stream with what is needed to change it.
type storedStream struct {
	durablestream.Stream
	// version is that of its newest record, empty if there is none.
	version string
}

// newest reads the newest record of a key, which has the state of a stream, into state.
func (q *request) newest(key string, state any) (version string, err error) {
	if err := q.broker.Needs(2, "a stream"); err != nil {
		return "", err
	}
	v, err := q.broker.ReadKey(q.Context(), keys.KeyRead{Topic: q.topic, Key: []byte(key)})
	if status.CodeOf(err) == status.TopicNotFound || err == nil && !v.Found {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	if err := json.Unmarshal(v.Value, state); err != nil {
		return "", &refusal{
			status: http.StatusConflict, err: invalid("the key %q of topic %q has records that are no stream", key, q.topic),
			hint: "take another name for the stream",
		}
	}
	return v.Version, nil
}

// streamOf looks a stream up.
func (q *request) streamOf(name string) (s *storedStream, err error) {
	if !utf8.ValidString(name) || strings.Contains(name, "\x00") || len(name) > record.MaxKey/2 {
		return nil, invalid("the name of a stream is text of up to %d bytes", record.MaxKey/2)
	}
	s = &storedStream{Stream: durablestream.Stream{Name: name}}
	if s.version, err = q.newest(name, &s.State); err != nil {
		return nil, err
	}
	at, err := keytable.ParseVersion(s.version)
	s.At = durablestream.Offset(at)
	return s, err
}

// anyStream looks the stream of the request up.
func (q *request) anyStream() (*storedStream, error) { return q.streamOf(q.part("stream")) }

// liveStream looks the stream of the request up, which has to be there.
func (q *request) liveStream() (*storedStream, error) {
	s, err := q.anyStream()
	if err != nil || s.Live(time.Now()) {
		return s, err
	}
	return nil, q.absent(s, http.StatusGone)
}

// absent is the error of a request for a stream that is not there. Taken is its status if there are forks of the stream.
func (q *request) absent(s *storedStream, taken int) error {
	if err := q.free(s, taken); err != nil {
		return err
	}
	return &refusal{status: http.StatusNotFound, err: status.New(status.KeyNotFound, "there is no stream %q", s.Name), hint: "create it with PUT"}
}

// free refuses, with a status, the name of a stream that is not there and has forks which are.
func (q *request) free(s *storedStream, taken int) error {
	held, err := q.held(s, durablestream.MaxParts)
	if held {
		err = &refusal{
			status: taken, err: status.New(status.KeyNotFound, "the stream %q is deleted, and forks of it are there", s.Name),
			hint: "its name is free when the last fork is deleted",
		}
	}
	return err
}

// alone waits until no other request of this broker changes the stream: they would only be in each other's way.
func (q *request) alone(key string) (release func(), err error) {
	turn := q.s.streams[xxh3.HashString(key)%uint64(len(q.s.streams))]
	if err := turn.Acquire(q.Context(), 1); err != nil {
		return nil, q.left()
	}
	return func() { turn.Release(1) }, nil
}

// change is what a request writes: data, and the state of the stream that follows.
type change struct {
	data [][]byte
	next durablestream.State
}

// changeStream has decide say what becomes of the stream, and writes that, again if somebody else was faster. No change
// is none.
func (q *request) changeStream(find func() (*storedStream, error), decide func(*storedStream) (*change, error)) (*storedStream, error) {
	release, err := q.alone(q.part("stream"))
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
			return s, s.refused(err)
		}
		if err = q.writeStream(s, c); status.CodeOf(err) != status.ConditionFailed {
			return s, err
		}
	}
}

// writeStream makes a change.
func (q *request) writeStream(s *storedStream, c *change) error {
	if end := s.End(); end.Epoch >= durablestream.MaxNumber || end.Offset >= durablestream.MaxNumber {
		return status.NewPermanent(status.LimitReached, "the offsets of the stream have no more digits: begin another one")
	}
	version, err := q.writeState(s.Name, s.version, c.data, c.next)
	if err == nil {
		s.State, s.At, s.version = c.next, durablestream.Offset(version), version.String()
	}
	return err
}

// writeState appends data to a key that has a version still, with the state that follows.
func (q *request) writeState(key, version string, data [][]byte, next any) (keytable.Version, error) {
	state, err := json.Marshal(next)
	if err != nil {
		return keytable.Version{}, err
	}
	b := builders.Get().(*batch.Builder)
	defer builders.Put(b)
	b.Reset(batch.Options{})
	now := time.Now()
	for _, value := range data {
		if err := b.AddRecord(&record.Record{Key: []byte(key), Value: value, Time: now}); err != nil {
			return keytable.Version{}, refusedRecord(err)
		}
	}
	last := record.Record{Key: []byte(key), Value: state, Time: now, Headers: []record.Header{{Key: stateHeader, Value: []byte("state")}}}
	if err := b.AddRecord(&last); err != nil {
		return keytable.Version{}, refusedRecord(err)
	}
	res, err := q.produce(topics.ProduceRequest{
		Topic: q.topic, Batch: b.Finish(), If: leader.Condition{IfAbsent: version == "", IfVersion: version},
	})
	return res.Version, err
}
