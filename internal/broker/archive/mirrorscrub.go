package archive

import (
	"bytes"
	"context"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// StagedStore returns the directory of the store inside a standby's data directory.
func StagedStore(fsys vfs.FS, dir string) string { return fsys.PathJoin(dir, stagingDir) }

// Scrubber returns the Scrub method of the staged store, which may run beside Advance. The next Advance repairs what it finds.
func (m *Mirror) Scrubber() (func(ctx context.Context, rate int64, report func(error)) error, error) {
	store, err := m.openStore()
	if err != nil {
		return nil, err
	}
	return store.Scrub, nil
}

// repair replaces the damaged segments of the stored manifest, which r must be for. Each is first downloaded to the local repository,
// so that the directory stays promotable.
func (m *Mirror) repair(ctx context.Context, r *restoreJob) error {
	for _, info := range m.store.Segments() {
		ref, held := m.held[info.ID]
		if !info.Damaged || !held {
			continue
		}
		g := m.about.stored(ref.SealedSegment)
		err := m.dir.replace(segmentDir, segmentName(g.ID), func(w io.Writer) error {
			return r.read(ctx, g, true, func(b []byte) error {
				_, err := w.Write(bytes.Clone(b)) // a vfs.File may modify its argument
				return err
			})
		})
		if err == nil {
			err = m.store.Delete(g.ID)
		}
		if err == nil {
			err = r.segment(ctx, m.store, ref, g)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
