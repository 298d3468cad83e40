//go:build simruntime

package clustersim

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// A cluster and three restores of its backup each append records of their own. None may silently continue a reader of
// another.
func TestReaderOfAnotherRestoreIsWarned(t *testing.T) {
	scenario(t, func(w *world, a, _, _ *machine) {
		w.createAt(a, "t", client.TopicLog)
		var cursors []string
		appendAndRead := func(c *client.Client) string {
			for i := range 2 + len(cursors) {
				_, err := c.Produce(w.ctx, "t", record.Record{Value: value(i)})
				w.must(err)
			}
			end, err := c.Fetch(w.ctx, "t", client.FromEnd())
			w.must(err)
			return end.Cursor
		}
		source, dir := w.via(a), backup.NewDir(vfs.NewMem(), "backups")
		appendAndRead(source)
		_, err := dir.Create(w.ctx, source.Admin(), archive.Config{})
		w.must(err)
		cursors = append(cursors, appendAndRead(source))
		for range 3 {
			m := &machine{w: w, name: "restored", fs: newDisk(), alone: true}
			_, err := dir.Restore(w.ctx, archive.Target{FS: m.fs, Path: "d"})
			w.must(err)
			m.start()
			c := w.via(m)
			own := appendAndRead(c)
			for i, cursor := range cursors {
				if page, err := c.Fetch(w.ctx, "t", client.FromCursor(cursor)); status.CodeOf(err) != status.CursorInvalid && page.Gap == nil {
					w.failf("silent-skip", "the cursor of cluster %d returned %d records and no gap: %v", i, len(page.Records), err)
				}
			}
			cursors = append(cursors, own)
			_ = c.Close()
			m.terminate(m.proc)
		}
	})
}
