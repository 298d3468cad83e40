package backup

import "strings"

// prune deletes the oldest backups beyond Config.Keep, and the segment files that no remaining backup
// references.
func (c *backupJob) prune() (removed int, err error) {
	names, err := c.names()
	if err != nil || c.cfg.Keep == 0 {
		return 0, err
	}
	if n := len(names) - c.cfg.Keep; n > 0 {
		for _, name := range names[:n] {
			if err := c.fs.Remove(c.at(manifestDir, name+manifestSuffix)); err != nil {
				return removed, err
			}
			removed++
		}
		if err := c.syncNames(manifestDir); err != nil {
			return removed, err
		}
		names = names[n:]
	}
	needed := map[string]bool{}
	for _, name := range names { // backups can share segments
		_, state, err := c.load(name)
		if err != nil {
			return removed, err
		}
		for g := range allSegments(state) {
			needed[segmentName(g.ID)] = true
		}
	}
	files, err := c.fs.List(c.at(segmentDir))
	if err != nil {
		return removed, err
	}
	for _, file := range files {
		if strings.HasSuffix(file, segmentSuffix) && !needed[file] {
			if err := c.fs.Remove(c.at(segmentDir, file)); err != nil {
				return removed, err
			}
		}
	}
	return removed, c.syncNames(segmentDir)
}
