package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// pendingDir holds an empty marker file, named by topic ID, for each topic that is being restored into a
// running cluster. A marker left by a killed process is the only evidence that its topic is incomplete.
const pendingDir = "restoring"

// pendingRestores manages the marker files of one process.
type pendingRestores struct {
	*Dir
	lock io.Closer
}

// beginRestore locks the marker directory, deletes the topics that an earlier process left incomplete, and
// returns their names. If the backup directory is read-only, no markers are kept.
func (d *Dir) beginRestore(ctx context.Context, c *client.Client) (p *pendingRestores, left []string, err error) {
	err = makeDir(d.fs, d.at(pendingDir))
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		return &pendingRestores{}, nil, nil
	}
	if err != nil {
		return nil, nil, wrapOSError("restore from "+d.path, err)
	}
	lock, err := d.fs.Lock(d.at(pendingDir, lockFile))
	if err != nil {
		return nil, nil, status.New(status.DataLocked, "topics are being restored from %s by another process: %w", d.path, err)
	}
	p = &pendingRestores{d, lock}
	if left, err = p.clear(ctx, c); err != nil {
		return nil, left, errors.Join(err, lock.Close())
	}
	return p, left, nil
}

func (p *pendingRestores) clear(ctx context.Context, c *client.Client) (left []string, err error) {
	names, err := p.fs.List(p.at(pendingDir))
	if err != nil || len(names) == 0 {
		return nil, err
	}
	incomplete := map[string]bool{}
	for _, id := range names {
		incomplete[id] = id != lockFile
	}
	for t, err := range c.Admin().Topics(ctx) {
		if err != nil {
			return left, err
		}
		if !incomplete[t.ID] {
			continue
		}
		if err := c.Admin().DeleteTopic(ctx, t.Name); err != nil {
			return left, fmt.Errorf("topic %s is incomplete and has to be deleted: %w", t.Name, err)
		}
		left = append(left, t.Name)
		if err := p.end(t.ID); err != nil {
			return left, err
		}
	}
	return left, nil
}

// begin marks a topic as incomplete until end is called.
func (p *pendingRestores) begin(id string) error {
	if p.Dir == nil {
		return nil
	}
	return p.write(pendingDir, id, func(vfs.File) error { return nil })
}

func (p *pendingRestores) end(id string) error {
	if p.Dir == nil {
		return nil
	}
	return errors.Join(ignoreMissing(p.fs.Remove(p.at(pendingDir, id))), p.syncNames(pendingDir))
}

func (p *pendingRestores) close() {
	if p.lock != nil {
		_ = p.lock.Close() // released at process exit in any case
	}
}
