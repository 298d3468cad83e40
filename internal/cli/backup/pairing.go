package backup

import (
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// The restored log has its own ranges and offsets, and may split while it is written. Its records are therefore paired with the
// backup's by their content. Identical records are paired in the order in which they are read.

// maxUnpaired limits the records of the backup that have been read ahead in the search for another.
const maxUnpaired = 10_000_000

// logRecord is a record's place in a log.
type logRecord struct {
	queue.LogRecord
	// before and after are the cursor entries of a reader of its range.
	before, after cursors.Entry
	content       xxh3.Uint128
	notBefore     time.Time
	size          int
}

// readLog iterates over the records of a topic. A record is valid until the next iteration.
func readLog(ctx context.Context, c *client.Client, topic string, keyRangeOf func(cursors.Entry) keyspace.KeyRange) iter.Seq2[*logRecord, error] {
	return func(yield func(*logRecord, error) bool) {
		reader, err := c.Read(ctx, topic, client.FromStart())
		if err != nil {
			yield(nil, err)
			return
		}
		var (
			token   string
			cursor  cursors.Cursor
			content []byte
			r       logRecord
		)
		for rec, err := range reader.All() {
			if _, gap := errors.AsType[*client.GapError](err); gap {
				continue
			}
			at := reader.RestoreMark()
			if err == nil && at.Cursor != token {
				token = at.Cursor
				cursor, err = cursors.Decode(token)
			}
			if err != nil {
				yield(nil, err)
				return
			}
			e := cursor.Entries[at.Entry]
			e.Place.Epoch, e.Place.Offset, e.Place.Hidden = ident.Epoch(at.Epoch), ident.Offset(at.Offset), at.Hidden
			content = appendContent(content[:0], &rec)
			r = logRecord{before: e, after: e, content: xxh3.Hash128(content), notBefore: rec.NotBefore, size: len(content)}
			r.after.Place.Offset, r.after.Place.Hidden = e.Place.Offset+1, at.HiddenAfter
			r.Place, r.Position = keyindex.Place{Range: e.Place.Range, Offset: e.Place.Offset}, cursors.Position(keyRangeOf(e), rec.Key, e.Place.Offset)
			if !yield(&r, nil) {
				return
			}
		}
	}
}

// appendContent encodes the parts of a record that a restore keeps.
func appendContent(b []byte, rec *record.Record) []byte {
	field := func(data []byte) { b = append(binary.AppendUvarint(b, uint64(len(data))), data...) }
	b = binary.AppendVarint(binary.AppendVarint(b, rec.Time.UnixMicro()), rec.NotBefore.UnixMicro())
	field(rec.Key)
	field(rec.Value)
	for _, h := range rec.Headers {
		if h.Key != redisstream.TimeHeader { // the restore may have added it
			field([]byte(h.Key))
			field(h.Value)
		}
	}
	return b
}

// pairLogs calls visit with each restored record and its original. That is nil for a record that a client has written meanwhile.
func pairLogs(originals, restored iter.Seq2[*logRecord, error], visit func(original *queue.LogRecord, r *logRecord)) error {
	next, stop := iter.Pull2(originals)
	defer stop()
	ahead, unpaired := map[xxh3.Uint128][]queue.LogRecord{}, 0
	for r, err := range restored {
		if err != nil {
			return err
		}
		for len(ahead[r.content]) == 0 {
			original, err, more := next()
			if err != nil {
				return err
			}
			if !more {
				break
			}
			if unpaired++; unpaired > maxUnpaired {
				return status.New(status.LimitReached, "the order of the restored records differs from the backup's by more than %d records", maxUnpaired)
			}
			ahead[original.content] = append(ahead[original.content], original.LogRecord)
		}
		same := ahead[r.content]
		if len(same) == 0 {
			visit(nil, r)
			continue
		}
		visit(&same[0], r)
		if ahead[r.content], unpaired = same[1:], unpaired-1; len(same) == 1 {
			delete(ahead, r.content)
		}
	}
	return nil
}

// rewinder finds a late cursor in the restored log that skips no unfinished record.
type rewinder struct {
	// at begins at the end of the log. Its keys move back in the given parts, in each of which the reader has made its own progress.
	at    cursors.Cursor
	parts []cursors.Entry
	// repeated counts the finished records after at.
	repeated int
}

// see must be called with the records in the order of the log.
func (w *rewinder) see(r *logRecord, finished bool) {
	switch passed := r.IsBefore(&w.at); {
	case finished && !passed:
		w.repeated++
	case !finished && passed:
		e := r.before
		if i := slices.IndexFunc(w.parts, func(p cursors.Entry) bool { return p.KeyRange.Contains(r.Position) }); i >= 0 {
			e.KeyRange, _ = e.KeyRange.Intersect(w.parts[i].KeyRange)
		}
		w.at = w.at.Until(w.at.With(cursors.Cursor{Entries: []cursors.Entry{e}}))
	}
}
