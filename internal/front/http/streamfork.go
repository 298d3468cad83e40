package httpfront

import (
	"bytes"
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/durablestream"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Forks of Durable Streams. Which forks a stream has stands in a key beside it, and may be more than there are: only the
// forks themselves say whether they are there. So nothing has to be written to two keys at once.

// forksOf is the key with the names of the forks of a stream, whose own name has no such byte.
func forksOf(name string) string { return name + "\x00forks" }

// forkList is the value of such a key.
type forkList struct {
	Forks []string `json:"forks"`
}

// maxForks is how many forks a stream has at most.
const maxForks = 1000

const streamPath = "/v1/stream/"

// forkConfig reads the headers of a fork.
func (q *request) forkConfig(c *durablestream.Config) error {
	from, next := q.Header.Get("Stream-Forked-From"), q.Header.Get("Stream-Fork-Sub-Offset")
	c.FromOffset = q.Header.Get("Stream-Fork-Offset")
	name, err := url.PathUnescape(strings.TrimPrefix(from, streamPath))
	ok := false
	c.FromNext, ok = numberOf(next)
	switch {
	case from == "" && c.FromOffset == "" && next == "":
		return nil
	case from == "":
		return invalid("Stream-Forked-From is missing: say of which stream this is a fork")
	case err != nil || name == "" || !strings.HasPrefix(from, streamPath):
		return invalid("Stream-Forked-From is %q, and has to be the path of a stream, such as %schat-1", from, streamPath)
	case !ok:
		return invalid("Stream-Fork-Sub-Offset is %q, and has to be a whole number", next)
	}
	c.From = name
	return nil
}

// fork makes a new stream of another one, in which it is noted first that there is a fork.
func (q *request) fork(s *storedStream, c *durablestream.Config, body []byte) (*change, error) {
	source, err := q.streamOf(c.From)
	if err != nil {
		return nil, err
	}
	if !source.Live(time.Now()) {
		return nil, q.absent(source, http.StatusConflict)
	}
	at := source.End()
	if c.FromOffset != "" {
		ok := false
		if at, ok = durablestream.ParseOffset(c.FromOffset); !ok || at.Compare(source.End()) > 0 {
			return nil, invalid("Stream-Fork-Offset is %q, and has to be an offset of stream %q, which ends at %s", c.FromOffset, c.From, source.End())
		}
	}
	data, err := q.inherited(source, at, c.FromNext)
	if err != nil {
		return nil, err
	}
	own, err := recordsOf(cmp.Or(c.ContentType, source.ContentType), body)
	if err != nil {
		return nil, err
	}
	data = append(data, own...)
	next, _, err := s.Fork(&source.Stream, at, *c, len(data), time.Now())
	if err != nil {
		return nil, err
	}
	return &change{data, next}, q.noteFork(source)
}

// inherited reads the first bytes, or messages of JSON, of what was appended to a stream behind an offset. A fork has a
// copy of them.
func (q *request) inherited(source *storedStream, at durablestream.Offset, most int64) ([][]byte, error) {
	if most == 0 {
		return nil, nil
	}
	r := &streamReader{q: q, storedStream: source, at: at, one: true}
	data, release, err := r.next(q.Context())
	if err != nil {
		return nil, err
	}
	defer release()
	if !durablestream.IsJSON(source.ContentType) {
		if all := bytes.Join(data, nil); most <= int64(len(all)) {
			return slices.Collect(slices.Chunk(all[:most], record.MaxValue)), nil
		}
	} else if most <= int64(len(data)) {
		return data[:most], nil
	}
	return nil, invalid("Stream-Fork-Sub-Offset is %d, and less was appended to stream %q behind offset %s", most, source.Name, at)
}

// noteFork puts the stream of the request on the list of forks of another one.
func (q *request) noteFork(source *storedStream) error {
	name := q.part("stream")
	for {
		list := forkList{}
		version, err := q.newest(forksOf(source.Name), &list)
		if err != nil || slices.Contains(list.Forks, name) {
			return err
		}
		if len(list.Forks) >= maxForks {
			if list.Forks, err = q.heldBy(source, list.Forks, durablestream.MaxParts); err != nil {
				return err
			}
		}
		if len(list.Forks) >= maxForks {
			return status.NewPermanent(status.LimitReached, "the stream %q has %d forks, which is the most", source.Name, len(list.Forks))
		}
		list.Forks = append(list.Forks, name)
		if _, err = q.writeState(forksOf(source.Name), version, nil, list); status.CodeOf(err) != status.ConditionFailed {
			return err
		}
	}
}

// held says whether there are forks of a stream that is not there any more, or forks of those.
func (q *request) held(s *storedStream, depth int) (bool, error) {
	if s.version == "" || depth == 0 {
		return false, nil
	}
	list := forkList{}
	if _, err := q.newest(forksOf(s.Name), &list); err != nil {
		return false, err
	}
	by, err := q.heldBy(s, list.Forks, depth)
	return len(by) > 0, err
}

// heldBy gives those of the names that are forks of a stream.
func (q *request) heldBy(s *storedStream, names []string, depth int) (by []string, err error) {
	for _, name := range names {
		f, err := q.streamOf(name)
		if err != nil {
			return nil, err
		}
		there := f.Forks(&s.Stream)
		if there && !f.Live(time.Now()) {
			if there, err = q.held(f, depth-1); err != nil {
				return nil, err
			}
		}
		if there {
			by = append(by, name)
		}
	}
	return by, nil
}
