package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// BackupCut is a page of a consistent cut: the state of all topics at one moment.
type BackupCut struct {
	BackupCatalog
	// ID identifies the cut. It is empty if the cluster is below feature level 9, and so cannot take cuts.
	ID []byte
	// Age is the time since the cut's moment.
	Age time.Duration
	// Ends has the end offsets of the page's open files. A file without an entry can no longer grow.
	Ends map[uint64]uint64
	// Unavailable lists the IDs of the topics that the cut does not cover. Only the first page has it.
	Unavailable [][]byte
	// Final is set if the cluster is read-only, and the cut has all acknowledged writes.
	Final bool
}

// BackupCut takes a consistent cut and returns its first page, if previous is nil. Otherwise it returns the page that
// follows previous, or fails with condition_failed if the broker no longer has the cut. Taking a cut delays the cluster's
// writes for a few round trips between its nodes. Like [Admin.BackupRecords], BackupCut is intended for `quire backup`.
func (a *Admin) BackupCut(ctx context.Context, previous *BackupCut) (BackupCut, error) {
	req := &quirev1.BackupCatalogRequest{Cut: true, AllStateStores: true, TakesCuts: true}
	if previous != nil {
		req.CutId, req.After = previous.ID, previous.More
	}
	resp, err := a.backupCatalog(ctx, req)
	if err != nil {
		return BackupCut{}, err
	}
	if len(resp.OpenFiles) != len(resp.OpenEnds) {
		return BackupCut{}, status.New(status.ProtocolViolation, "the broker sent %d ends for %d files", len(resp.OpenEnds), len(resp.OpenFiles))
	}
	page := BackupCut{
		BackupCatalog: BackupCatalog{resp.Chunks, resp.More, resp.Store}, ID: resp.CutId, Age: time.Duration(resp.CutAgeUs) * time.Microsecond,
		Ends: make(map[uint64]uint64, len(resp.OpenFiles)), Unavailable: resp.UnavailableTopics, Final: resp.Final,
	}
	for i, file := range resp.OpenFiles {
		page.Ends[file] = resp.OpenEnds[i]
	}
	return page, nil
}
