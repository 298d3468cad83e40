package client

import (
	"context"
	"math"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// PauseTransactions makes the cluster reject new transactions with [status.Overloaded] for the duration d, at most a
// minute. Call it again to extend the pause, or with 0 to end it. `quire backup` uses it for clusters that
// cannot take a [BackupCut]. It requires the backup or admin role.
//
// It returns the number of transactions that are still being applied, and an opaque activity token. A failover can end
// a pause early. If two calls return the same token, no transaction has started between them.
func (a *Admin) PauseTransactions(ctx context.Context, d time.Duration) (unfinished uint64, activity string, err error) {
	if d < 0 {
		return 0, "", status.New(status.InvalidArgument, "the pause must not be negative, got %v", d)
	}
	var resp quirev1.BackupCatalogResponse
	err = a.c.request(ctx, &quirev1.BackupCatalogRequest{PauseTransactionsMs: new(uint32(min(d.Milliseconds(), math.MaxUint32)))}, &resp,
		"pausing transactions")
	return resp.UnfinishedTransactions, string(resp.TransactionActivity), err
}
