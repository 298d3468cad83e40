package durablestreams

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// This file implements forks of Durable Streams. A stream's forks are listed under a separate key, which is
// updated before a fork is created. The list may therefore name forks that do not exist, and each fork's own
// state is authoritative. This avoids having to write two keys atomically.

// forksOf returns the key of a stream's fork list. Stream names cannot contain a NUL byte, so it cannot collide
// with one.
func forksOf(name string) string { return name + "\x00forks" }

// forkList lists the forks of one stream. It is stored under a separate key; see forksOf.
type forkList struct {
	Forks []string `json:"forks"`
}

// maxForks is the maximum number of forks of one stream.
const maxForks = 1000

// fork returns the write that creates s as a fork, a stream that starts with the data of an existing source
// stream. Before returning, it adds s to the source's list of forks.
func (st Store) fork(ctx context.Context, s *Stream, c *durablestream.Config, body []byte) (*change, error) {
	source, err := st.loadLive(ctx, c.From)
	if err != nil {
		return nil, err
	}
	at := source.End()
	if c.FromOffset != "" {
		ok := false
		if at, ok = durablestream.ParseOffset(c.FromOffset); !ok || at.Compare(source.End()) > 0 {
			return nil, invalid("Stream-Fork-Offset %q is not an offset in stream %q, which ends at %s", c.FromOffset, c.From, source.End())
		}
	}
	data, err := st.inherited(ctx, source, at, c.FromNext)
	if err != nil {
		return nil, err
	}
	own, err := recordsOf(cmp.Or(c.ContentType, source.ContentType), body)
	if err != nil {
		return nil, err
	}
	data = append(data, own...)
	next, _, err := s.Fork(&source.Stream, at, *c, len(data), st.Now())
	if err != nil {
		return nil, err
	}
	return &change{data, next}, st.registerFork(ctx, source, s.Name)
}

// inherited returns the first n bytes, or JSON messages, of the source stream's first append after the given
// offset. A fork that starts in the middle of an append stores its own copy of this prefix.
//
// It reads that append even if n is 0, to reject an offset that was issued after the backup of a restored cluster.
func (st Store) inherited(ctx context.Context, source *Stream, at durablestream.Offset, n int64) ([][]byte, error) {
	if n == 0 && at == (durablestream.Offset{}) {
		return nil, nil
	}
	r := &Reader{store: st, Stream: source, Position: at}
	data, err := r.Next(ctx, 1) // exactly one append
	if err != nil || n == 0 {
		return nil, err
	}
	if !durablestream.IsJSON(source.ContentType) {
		if all := bytes.Join(data, nil); n <= int64(len(all)) {
			return slices.Collect(slices.Chunk(all[:n], record.MaxValue)), nil
		}
	} else if n <= int64(len(data)) {
		return data[:n], nil
	}
	return nil, invalid("Stream-Fork-Sub-Offset %d exceeds the data appended to stream %q after offset %s", n, source.Name, at)
}

// registerFork adds the named stream to the fork list of source. If the list is full, it first drops forks
// that no longer exist.
func (st Store) registerFork(ctx context.Context, source *Stream, name string) error {
	for {
		list := forkList{}
		version, err := st.readState(ctx, forksOf(source.Name), &list)
		if err != nil || slices.Contains(list.Forks, name) {
			return err
		}
		if len(list.Forks) >= maxForks {
			if list.Forks, err = st.liveForks(ctx, source, list.Forks, durablestream.MaxParts); err != nil {
				return err
			}
		}
		if len(list.Forks) >= maxForks {
			return status.NewPermanent(status.LimitReached, "stream %q has reached the limit of %d forks", source.Name, len(list.Forks))
		}
		list.Forks = append(list.Forks, name)
		if _, err = st.writeState(ctx, forksOf(source.Name), version, nil, list); status.CodeOf(err) != status.ConditionFailed {
			return err
		}
	}
}

// hasLiveForks reports whether s has a live fork, directly or through up to depth levels of deleted forks.
func (st Store) hasLiveForks(ctx context.Context, s *Stream, depth int) (bool, error) {
	if s.version == "" || depth == 0 {
		return false, nil
	}
	list := forkList{}
	if _, err := st.readState(ctx, forksOf(s.Name), &list); err != nil {
		return false, err
	}
	by, err := st.liveForks(ctx, s, list.Forks, depth)
	return len(by) > 0, err
}

// liveForks filters names down to the forks of s that either still exist or have forks that do.
func (st Store) liveForks(ctx context.Context, s *Stream, names []string, depth int) (by []string, err error) {
	for _, name := range names {
		f, err := st.load(ctx, name)
		if err != nil {
			return nil, err
		}
		there := f.IsForkOf(&s.Stream)
		if there && !f.Live(st.Now()) {
			if there, err = st.hasLiveForks(ctx, f, depth-1); err != nil {
				return nil, err
			}
		}
		if there {
			by = append(by, name)
		}
	}
	return by, nil
}

// checkNameFree returns an error if the deleted or expired stream s still has live forks, which keep its name reserved.
func (st Store) checkNameFree(ctx context.Context, s *Stream) error {
	held, err := st.hasLiveForks(ctx, s, durablestream.MaxParts)
	if held {
		return status.New(status.KeyNotFound, "stream %q %w", s.Name, ErrHasForks)
	}
	return err
}
