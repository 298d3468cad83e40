package archive

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// prune deletes the oldest backups beyond Config.Keep, and the segment files that no remaining backup
// references. Manifests go first, so that an interruption leaves no backup without its data.
func (c *backupJob) prune(ctx context.Context) (removed int, err error) {
	names, err := c.names(ctx)
	// Pruning reads all remaining manifests, which is too expensive to do after every recovery manifest.
	if err != nil || c.cfg.Keep == 0 || c.cfg.recovery && len(names) < 2*c.cfg.Keep {
		return 0, err
	}
	if n := len(names) - c.cfg.Keep; n > 0 {
		for _, name := range names[:n] {
			if err := c.remove(ctx, manifestDir, name+manifestSuffix); err != nil {
				return removed, err
			}
			removed++
		}
		if err := c.files.sync(manifestDir); err != nil {
			return removed, err
		}
		names = names[n:]
	}
	needed, err := c.neededFiles(ctx, names)
	if err != nil {
		return removed, err
	}
	files, err := c.to.unneeded(ctx, needed)
	if err != nil {
		return removed, err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(c.files.parallelism())
	for i := 0; i < len(files) && ctx.Err() == nil; i++ {
		group.Go(func() error { return c.remove(ctx, segmentDir, files[i]) })
	}
	if err := group.Wait(); err != nil {
		return removed, err
	}
	return removed, c.files.sync(segmentDir)
}

// neededFiles returns the names of the files in segmentDir that the named backups reference. Backups share files.
func (d *Repository) neededFiles(ctx context.Context, backups []string) (map[string]bool, error) {
	needed := map[string]bool{}
	for _, name := range backups {
		a, state, err := d.load(ctx, name)
		if err != nil {
			return nil, err
		}
		for g := range allSegments(state) {
			for _, file := range a.stored(g.SealedSegment).names() {
				needed[file] = true
			}
		}
	}
	return needed, nil
}

func (c *backupJob) remove(ctx context.Context, dir, name string) error {
	if err := c.to.check(ctx); err != nil {
		return err
	}
	return c.files.remove(ctx, dir, name)
}
