package native

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Backups is the part of Broker that serves backup requests.
type Backups interface {
	// BackupCatalog returns a page of topic metadata.
	BackupCatalog(ctx context.Context, q *quirev1.BackupCatalogRequest) (*quirev1.BackupCatalogResponse, error)
	// BackupRecords reads stored batches of a topic.
	BackupRecords(ctx context.Context, q *quirev1.BackupRecordsRequest) (*quirev1.BackupRecordsResponse, error)
}

// backup dispatches a backup request to the broker.
func backup(ctx context.Context, b Backups, m wire.Message) (wire.Message, error) {
	switch m := m.(type) {
	case *quirev1.BackupCatalogRequest:
		return b.BackupCatalog(ctx, m)
	case *quirev1.BackupRecordsRequest:
		return b.BackupRecords(ctx, m)
	}
	panic("native: unhandled backup request type")
}
