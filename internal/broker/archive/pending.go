package archive

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"syscall"

	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

// PendingTopics records which topics are being restored into a running cluster. A marker left by a killed process is
// the only evidence that its topic is incomplete.
type PendingTopics struct {
	files medium // nil if the repository is read-only
	lock  lock
}

// LockPendingTopics takes the lock that keeps other processes from restoring topics from this repository. If the
// repository is read-only, it takes no lock and the result records no markers.
func (d *Repository) LockPendingTopics(ctx context.Context) (*PendingTopics, error) {
	held, err := d.files.acquire(ctx, pendingDir, d.Waiting)
	switch {
	case errors.As(err, new(lockedError)):
		return nil, status.New(status.DataLocked, "topics are being restored from %v by another process: %w", d, err)
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS), errors.Is(err, objstore.ErrDenied):
		return &PendingTopics{}, nil
	case err != nil:
		return nil, WrapOSError("restore from "+d.String(), err)
	}
	return &PendingTopics{d.files, held}, nil
}

// IDs returns the IDs of the topics that are marked as incomplete.
func (p *PendingTopics) IDs(ctx context.Context) ([]string, error) {
	if p.files == nil {
		return nil, nil
	}
	names, err := p.files.list(ctx, pendingDir)
	return slices.DeleteFunc(names, func(name string) bool { return name == lockFile }), err
}

// Begin marks a topic as incomplete until End is called.
func (p *PendingTopics) Begin(ctx context.Context, id string) error {
	if p.files == nil {
		return nil
	}
	return p.files.writeFile(ctx, pendingDir, id, nil)
}

// End removes a topic's marker.
func (p *PendingTopics) End(ctx context.Context, id string) error {
	if p.files == nil {
		return nil
	}
	return errors.Join(p.files.remove(ctx, pendingDir, id), p.files.sync(pendingDir))
}

// Close releases the lock.
func (p *PendingTopics) Close() {
	if p.lock != nil {
		_ = p.lock.Close() // released at process exit in any case
	}
}
