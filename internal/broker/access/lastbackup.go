package access

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

const (
	// lastBackupEntry names the catalog entry that holds the time of the last backup, in microseconds since the Unix
	// epoch, as 8 bytes in big-endian order. It is stored with the access entries because every node has a durable copy
	// of them that it can read without a quorum. AccessEntries hides it, so it is not itself backed up.
	lastBackupEntry = catalog.LastBackupEntry
	// recordBackupAttempts limits the attempts to store the time of the last backup. It is stored among the
	// access control entries, so a concurrent change to any of them causes a conflict.
	recordBackupAttempts = 10
)

// RecordBackup stores the current time as the time of the last backup.
func (c *Catalog) RecordBackup(ctx context.Context) error {
	entry := catalog.Access{Name: lastBackupEntry, Value: binary.BigEndian.AppendUint64(nil, uint64(c.cfg.Clock.Timestamp()))}
	for range recordBackupAttempts {
		if err := c.cfg.Control.Barrier(ctx); err != nil {
			return err
		}
		_, token, _ := c.AccessEntries()
		if err := c.PutAccess(ctx, entry, token); !errors.Is(err, catalog.ErrConflict) {
			return err
		}
	}
	return status.New(status.Overloaded, "cannot record the time of the backup: too many concurrent changes to identities")
}

// LastBackup returns the time of the last backup according to the local catalog, or 0 if none was recorded.
func (c *Catalog) LastBackup() ident.Timestamp {
	var entries catalog.AccessList
	c.cfg.Control.ViewRoot(func(s *catalog.State) { entries, _ = s.Access() })
	e := entries.Get(lastBackupEntry)
	if e == nil || len(e.Value) < 8 {
		return 0
	}
	return ident.Timestamp(binary.BigEndian.Uint64(e.Value))
}
