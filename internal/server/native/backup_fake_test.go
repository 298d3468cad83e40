package native

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// BackupCatalog and BackupRecords behave like a broker without topics.
func (b *fakeBroker) BackupCatalog(context.Context, *quirev1.BackupCatalogRequest) (*quirev1.BackupCatalogResponse, error) {
	return &quirev1.BackupCatalogResponse{}, nil
}

func (b *fakeBroker) BackupRecords(context.Context, *quirev1.BackupRecordsRequest) (*quirev1.BackupRecordsResponse, error) {
	return &quirev1.BackupRecordsResponse{Gone: true}, nil
}
